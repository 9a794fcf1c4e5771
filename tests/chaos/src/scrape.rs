//! Reads a node's `/metrics`.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::cluster::{HTTP_PORT, TOKEN, address};

/// Time for each step of a request.
const IO_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum response size in bytes.
const MAX_ANSWER: u64 = 4 << 20;

/// The metrics of a node at one time.
#[derive(Debug, Clone)]
pub struct Scrape(String);

impl Scrape {
    /// Fetches a node's metrics.
    ///
    /// # Errors
    /// If the request fails.
    pub fn of(id: u64) -> Result<Self, String> {
        ask(id).map(Self).map_err(|error| error.to_string())
    }

    /// The whole answer.
    pub fn text(&self) -> &str {
        &self.0
    }

    /// The value of a series: its name, with its labels if it has any.
    ///
    /// # Errors
    /// If there is none.
    pub fn value(&self, series: &str) -> Result<f64, String> {
        let mut lines = self.0.lines();
        let value = lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
        let value = value.and_then(|value| value.split_whitespace().next()?.parse().ok());
        value.ok_or_else(|| format!("there is no {series}"))
    }
}

/// Sends the request with HTTP/1.0, so that the response ends when the connection closes.
fn ask(id: u64) -> std::io::Result<String> {
    let at = format!("{}:{HTTP_PORT}", address(id));
    let at: SocketAddr = at.parse().map_err(std::io::Error::other)?;
    let mut stream = TcpStream::connect_timeout(&at, IO_TIMEOUT)?;
    stream.set_read_timeout(Some(IO_TIMEOUT))?;
    stream.set_write_timeout(Some(IO_TIMEOUT))?;
    let known = format!("host: {at}\r\nauthorization: Bearer {TOKEN}\r\n");
    stream.write_all(format!("GET /metrics HTTP/1.0\r\n{known}\r\n").as_bytes())?;
    let mut answer = String::new();
    stream.take(MAX_ANSWER).read_to_string(&mut answer)?;
    Ok(answer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_is_found_by_its_whole_name() {
        let scrape = Scrape(
            "HTTP/1.0 200 OK\r\n\r\n# HELP up Time\nup_total 7\nup 1.5\nmoving{dir=\"received\"} 2\n"
                .to_owned(),
        );
        assert_eq!(scrape.value("up"), Ok(1.5));
        assert_eq!(scrape.value("moving{dir=\"received\"}"), Ok(2.0));
        assert!(scrape.value("down").is_err());
    }
}
