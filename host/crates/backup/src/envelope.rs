//! The container format of a backup repository's metadata files.
//!
//! A header line gives the file type, format number and checksum. The rest is JSON, which is encrypted if the
//! repository has a key.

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
        let header = format!(
            "{} {format} {}\n",
            self.magic,
            checksum_in(format, Hash::of(&body))
        );
        Ok([header.as_bytes(), &body].concat())
    }

    /// Decodes a file, and returns its value and checksum.
    pub(crate) fn decode<T: DeserializeOwned>(self, bytes: &[u8]) -> Result<(T, Hash), Error> {
        let (body, checksum) = self.body(bytes)?;
        let decrypted = self.key.map(|key| key.open(self.name.as_bytes(), body));
        let decryption_error =
            || self.damaged("the file was changed or renamed, or was encrypted with another key");
        let decrypted = decrypted
            .map(|plaintext| plaintext.ok_or_else(decryption_error))
            .transpose()?;
        let value = serde_json::from_slice(decrypted.as_deref().unwrap_or(body));
        let value =
            value.map_err(|error| self.damaged(&error.to_string().escape_debug().to_string()))?;
        Ok((value, checksum))
    }

    /// Verifies the header line, and returns the body and checksum.
    pub(crate) fn body(self, bytes: &[u8]) -> Result<(&[u8], Hash), Error> {
        let mut lines = bytes.splitn(2, |byte| *byte == b'\n');
        let header = lines.next().and_then(|line| str::from_utf8(line).ok());
        let mut words = header.unwrap_or_default().split_whitespace();
        let has_magic = words.next() == Some(self.magic);
        let format: Option<u32> = words.next().and_then(|word| word.parse().ok());
        let body = lines.next().unwrap_or_default();
        let checksum = Hash::of(body);
        let declared = words.next().and_then(Hash::parse);
        // The checksum of a later format covers the format number, so a match identifies the format even if the number
        // in the header is corrupt.
        let later_format_checksums =
            [ROWS_FORMAT, LINKS_FORMAT].map(|number| checksum_in(number, checksum));
        if let Some(declared) = declared
            .filter(|hash| has_magic && format.is_some() && later_format_checksums.contains(hash))
        {
            return Ok((body, declared));
        }
        let checksum_matches = declared == Some(checksum);
        match format.filter(|_| has_magic) {
            // Only format 1 uses the plain checksum of the body. If that checksum matches, the body is intact, so a
            // flipped bit in the format number is no reason to give up the file.
            Some(format) if checksum_matches && (format == FORMAT || is_flipped(format.into())) => {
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
fn checksum_in(format: u32, body_hash: Hash) -> Hash {
    match format {
        FORMAT => body_hash,
        _ => Hash::of(format!("{format} {body_hash}").as_bytes()),
    }
}
