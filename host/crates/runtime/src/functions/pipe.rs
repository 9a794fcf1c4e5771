//! A [`Store`] for the confined compiler, which can open no file: it asks the node for each function.
//!
//! ```text
//! GET | key              answered with MISSING, or with FOUND | function
//! PUT | key | function   not answered
//! function:              u32 compile time in microseconds | u32 length | code
//! ```

use std::io::{self, BufRead, Read, Write};
use std::sync::Mutex;

use super::{Function, Key, MAX_CODE_BYTES, Store};

/// The request tags start at 2, because the compiler's final answer starts with 0 or 1.
const GET: u8 = 2;
const PUT: u8 = 3;

const MISSING: u8 = 0;
const FOUND: u8 = 1;

/// The compiler's end of the pipe.
pub(crate) struct Pipe<R, W>(Mutex<(R, W)>);

impl<R, W> Pipe<R, W> {
    pub(crate) fn new(from: R, to: W) -> Self {
        Self(Mutex::new((from, to)))
    }
}

impl<R: Read + Send, W: Write + Send> Store for Pipe<R, W> {
    fn get(&self, key: &Key) -> Option<Function> {
        let (from, to) = &mut *self.0.lock().ok()?;
        send(to, GET, key, None).ok()?;
        match read_array(from).ok()? {
            [FOUND] => read_function(from).ok(),
            _ => None,
        }
    }

    fn put(&self, key: &Key, function: &Function) {
        if let Ok(mut ends) = self.0.lock() {
            // Ignore a failure: it means that the node has exited and no longer needs the result.
            let _ = send(&mut ends.1, PUT, key, Some(function));
        }
    }
}

/// Serves a compiler's requests until its final answer starts. The requests are untrusted, because a plugin may have
/// compromised the compiler, so each length is checked before allocating.
pub(crate) fn serve(
    store: &dyn Store,
    from: &mut impl BufRead,
    to: &mut impl Write,
) -> io::Result<()> {
    while let Some(&tag @ (GET | PUT)) = from.fill_buf()?.first() {
        from.consume(1);
        let key = read_array(from)?;
        if tag == PUT {
            store.put(&key, &read_function(from)?);
            continue;
        }
        match store.get(&key) {
            Some(function) => send(to, FOUND, &[], Some(&function))?,
            None => send(to, MISSING, &[], None)?,
        }
    }
    Ok(())
}

/// Writes a message in one piece, so that the other side wakes once.
fn send(to: &mut impl Write, tag: u8, key: &[u8], function: Option<&Function>) -> io::Result<()> {
    let mut message = [&[tag], key].concat();
    if let Some(Function { micros, code }) = function {
        message.extend(micros.to_le_bytes());
        message.extend((code.len() as u32).to_le_bytes());
        message.extend(code);
    }
    to.write_all(&message)?;
    to.flush()
}

fn read_function(from: &mut impl Read) -> io::Result<Function> {
    let micros = u32::from_le_bytes(read_array(from)?);
    let length = u32::from_le_bytes(read_array(from)?) as usize;
    if length > MAX_CODE_BYTES {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut code = vec![0; length];
    from.read_exact(&mut code)?;
    Ok(Function { micros, code })
}

fn read_array<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    from.read_exact(&mut bytes).map(|()| bytes)
}
