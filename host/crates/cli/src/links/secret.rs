//! Reads a webhook's signing secret. Error messages never contain any part of the secret.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use coracle_driver::directory::HookSecret;
use coracle_node::text::{self, Lines};

use crate::Failure;

/// The maximum size of a secret file. A larger file was probably given by mistake.
const MAX_SECRET_FILE_BYTES: usize = 4096;

const PREFIX: &str = "whsec_";

/// Reads the secret from a file, or from stdin if `path` is `-`.
pub(super) fn read(path: &Path) -> Result<String, Failure> {
    let name = path.to_string_lossy();
    let found = match &*name {
        "-" => parse(io::stdin().lock()),
        given if given.starts_with(PREFIX) && !path.exists() => {
            let text =
                "--secret-file takes the name of a file, or `-` for stdin, and not the secret";
            return Err(Failure::usage(text));
        }
        _ => File::open(path).and_then(parse),
    };
    found.map_err(|error| {
        let place = if name == "-" { "stdin" } else { &*name };
        Failure::usage(format!("the secret in {place} cannot be used: {error}"))
            .hint("generate a secret with `echo whsec_$(openssl rand -base64 32)`")
    })
}

/// Parses a secret. Lines are joined, because `openssl` and `base64` wrap long output.
fn parse(mut source: impl Read) -> io::Result<String> {
    let (mut lines, mut bytes) = (Lines::new(MAX_SECRET_FILE_BYTES), 0);
    while !lines.has_ended() {
        bytes += lines.read(&mut source)?;
        if bytes > MAX_SECRET_FILE_BYTES {
            return Err(io::Error::other(format!(
                "it exceeds the limit of {MAX_SECRET_FILE_BYTES} bytes"
            )));
        }
    }
    let mut joined = String::new();
    while let Some(line) = lines.take()? {
        joined += text::value(line.text()?.as_bytes())?;
    }
    // On Windows, `echo` writes the quotes too.
    let secret = joined.trim_matches(['"', '\'']);
    secret.parse::<HookSecret>().map_err(io::Error::other)?;
    Ok(secret.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_sesameAAAAAAAAAAAAAAAAAAAAAAAAAA";

    #[test]
    fn a_secret_is_read_as_people_save_it() {
        let (head, tail) = SECRET.split_at(20);
        let marked = format!("\u{feff}{SECRET}\r\n");
        let files: [Vec<u8>; 5] = [
            SECRET.into(),
            format!("\n\"{SECRET}\" \n\n").into(),
            format!("{head}\n{tail}\n").into(),
            marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            marked.into(),
        ];
        for file in files {
            assert_eq!(parse(&file[..]).unwrap(), SECRET);
        }
    }

    #[test]
    fn invalid_secret_is_rejected_without_being_printed() {
        for file in ["", "sesame", &format!("{SECRET}\n{SECRET}\n")] {
            let error = parse(file.as_bytes()).unwrap_err();
            assert!(!error.to_string().contains("sesame"), "{error}");
        }
        assert!(parse(io::repeat(b'\n')).is_err());
        let mistaken = read(Path::new(SECRET)).unwrap_err();
        assert!(!mistaken.message().contains("sesame"));
    }
}
