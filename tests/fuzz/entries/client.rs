//! Fuzzing entry points for the client's handling of server responses.

use std::future::{Future, pending};

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::Empty;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy, duplex, sink, split};

use crate::client::{events, send};
use crate::{AttemptError, Client, ClientError, Endpoint, Event};

/// The bytes that a mock server sends, and how they are delivered.
#[derive(Debug)]
pub struct Said<'a> {
    /// The chunks to send, in order.
    pub pieces: &'a [Vec<u8>],
    /// The capacity of the pipe in bytes.
    pub pipe: usize,
}

/// Parses a reply into its index and bytes.
///
/// # Errors
/// The error that a caller of the client would get.
pub async fn reply(said: &Said<'_>) -> Result<(Option<u64>, Bytes), ClientError> {
    hear(said, async |endpoint, response| {
        let reply = send::fuzzing::receive(&client(&endpoint)?, &endpoint, response).await?;
        Ok((reply.index().ok(), reply.body))
    })
    .await
}

/// Parses a JSON reply.
///
/// # Errors
/// The error that a caller of the client would get.
pub async fn json<T: DeserializeOwned>(said: &Said<'_>) -> Result<T, ClientError> {
    hear(said, async |endpoint, response| {
        let reply = send::fuzzing::receive(&client(&endpoint)?, &endpoint, response).await?;
        reply.json()
    })
    .await
}

/// Returns the events of a stream, and whether the stream was valid to its end.
///
/// # Errors
/// If the response is not an event stream.
pub async fn events(said: &Said<'_>) -> Result<(Vec<Event>, Result<(), ClientError>), ClientError> {
    hear(said, async |endpoint, response| {
        let mut stream = events::opened(&endpoint, response).await?;
        let mut seen = Vec::new();
        loop {
            match stream.next().await {
                Ok(Some(event)) => seen.push(event),
                Ok(None) => return Ok((seen, Ok(()))),
                Err(error) => return Ok((seen, Err(error))),
            }
        }
    })
    .await
}

fn client(endpoint: &Endpoint) -> Result<Client, ClientError> {
    Client::builder(vec![endpoint.clone()]).build()
}

/// Sends a request to a mock server that returns fixed bytes and then closes the connection.
async fn hear<T>(
    said: &Said<'_>,
    read: impl AsyncFnOnce(Endpoint, Response<Incoming>) -> Result<T, ClientError>,
) -> Result<T, ClientError> {
    let endpoint: Endpoint = "http://127.0.0.1:1"
        .parse()
        .map_err(|error| ClientError::Request(format!("{error}")))?;
    let lost = |error: hyper::Error| {
        ClientError::Unknown(vec![AttemptError {
            endpoint: endpoint.clone(),
            reason: error.to_string(),
        }])
    };
    let (client, server) = duplex(said.pipe.max(1));
    let (mut sender, connection) = http1::handshake(TokioIo::new(client)).await.map_err(lost)?;
    let ask = async {
        let request = Request::new(Empty::<Bytes>::new());
        let response = sender.send_request(request).await.map_err(lost)?;
        read(endpoint.clone(), response).await
    };
    tokio::select! {
        heard = ask => heard,
        () = serve(said, server, connection) => Err(ClientError::Request("no end".into())),
    }
}

/// Runs the mock server. Never returns.
async fn serve(
    said: &Said<'_>,
    server: tokio::io::DuplexStream,
    connection: impl Future<Output = hyper::Result<()>>,
) {
    let (mut from, mut to) = split(server);
    let talk = async {
        for piece in said.pieces {
            // A client may hang up whenever it likes.
            if to.write_all(piece).await.is_err() {
                break;
            }
        }
        let _ended = to.shutdown().await;
    };
    let serve = async {
        // Wait for the request, because the client would not treat earlier bytes as its response.
        let _asked = from.read(&mut [0]).await;
        let listen = async {
            let _rest = copy(&mut from, &mut sink()).await;
        };
        tokio::join!(talk, listen)
    };
    let (_, ((), ())) = tokio::join!(connection, serve);
    pending::<()>().await;
}
