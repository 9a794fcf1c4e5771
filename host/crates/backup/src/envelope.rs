//! The container format of manifests and findings: a checksum line, followed by JSON that is encrypted if there is a
//! key.
//!
//! *Findings* are the stored results of chunk checks and test restores. A backup is a *manifest* file that lists
//! content-addressed *chunks* of data, which backups share.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::manifest::{LINKS_FORMAT, ROWS_FORMAT, is_flipped};
use crate::{Error, FORMAT, Hash, Key};

/// The parameters for encoding or decoding one file.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Envelope<'a> {
    /// The first word of the file.
    pub(crate) magic: &'static str,
    pub(crate) key: Option<&'a Key>,
    /// The name that the encryption authenticates as associated data.
    pub(crate) name: &'a str,
    /// The file name for error messages.
    pub(crate) file: &'a str,
}

impl Envelope<'_> {
    pub(crate) fn encode(self, value: &impl Serialize) -> Result<Vec<u8>, Error> {
        self.encode_as(FORMAT, value)
    }

    pub(crate) fn encode_as(self, format: u32, value: &impl Serialize) -> Result<Vec<u8>, Error> {
        let json = serde_json::to_vec(value).expect("invariant: serializing to memory cannot fail");
        let body = match self.key {
            Some(key) => key.seal(self.name.as_bytes(), json)?,
            None => json,
        };
        let head = format!(
            "{} {format} {}\n",
            self.magic,
            checksum_in(format, Hash::of(&body))
        );
        Ok([head.as_bytes(), &body].concat())
    }

    /// Decodes a file, and returns its value and checksum.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<(T, Hash), Error> {
        let (body, checksum) = self.body(bytes)?;
        let opened = self.key.map(|key| key.open(self.name.as_bytes(), body));
        let unopened =
            || self.damaged("the file was changed or renamed, or was encrypted with another key");
        let opened = opened
            .map(|plaintext| plaintext.ok_or_else(unopened))
            .transpose()?;
        let value = serde_json::from_slice(opened.as_deref().unwrap_or(body));
        let value =
            value.map_err(|error| self.damaged(&error.to_string().escape_debug().to_string()))?;
        Ok((value, checksum))
    }

    /// Verifies the header line, and returns the body and checksum.
    pub(crate) fn body(self, bytes: &[u8]) -> Result<(&[u8], Hash), Error> {
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let head = lines.next().and_then(|line| str::from_utf8(line).ok());
        let mut words = head.unwrap_or_default().split_whitespace();
        let is_ours = words.next() == Some(self.magic);
        let format: Option<u32> = words.next().and_then(|word| word.parse().ok());
        let body = lines.next().unwrap_or_default();
        let checksum = Hash::of(body);
        let declared = words.next().and_then(Hash::parse);
        let later = [ROWS_FORMAT, LINKS_FORMAT].map(|number| checksum_in(number, checksum));
        if let Some(declared) =
            declared.filter(|hash| is_ours && format.is_some() && later.contains(hash))
        {
            return Ok((body, declared));
        }
        let is_whole = declared == Some(checksum);
        match format.filter(|_| is_ours) {
            Some(format) if is_whole && (format == FORMAT || is_flipped(format.into())) => {
                Ok((body, checksum))
            }
            Some(FORMAT..=LINKS_FORMAT) => Err(self.damaged("its checksum does not match")),
            Some(format @ FORMAT..) => {
                let file = self.file.to_owned();
                Err(Error::Newer { file, format })
            }
            _ => Err(self.damaged("the file does not start with a backup header")),
        }
    }

    fn damaged(self, reason: &str) -> Error {
        let (file, reason) = (self.file.to_owned(), reason.to_owned());
        Error::Damaged { file, reason }
    }
}

/// Returns the checksum for `format`. After format 1 it also covers the format number, so that a bit flip cannot make
/// earlier releases accept the file.
fn checksum_in(format: u32, of_body: Hash) -> Hash {
    match format {
        FORMAT => of_body,
        _ => Hash::of(format!("{format} {of_body}").as_bytes()),
    }
}
