//! The key of an encrypted repository.

use std::fmt;
use std::str::FromStr;

use ring::aead::{AES_256_GCM, Aad, LessSafeKey, MAX_TAG_LEN, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SecureRandom as _, SystemRandom};
use ring::{hkdf, hmac};

use crate::{Error, Hash};

/// The size overhead of encryption.
pub(crate) const SEAL_BYTES: usize = NONCE_LEN + MAX_TAG_LEN;

/// Encrypts files and names chunks. Names are keyed hashes, so they cannot confirm a guess of the contents, although
/// sizes still may.
#[derive(Clone)]
pub struct Key {
    seal: LessSafeKey,
    names: hmac::Key,
    check: hmac::Key,
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], Error> {
    let mut bytes = [0; N];
    let filled = SystemRandom::new().fill(&mut bytes);
    filled.map(|()| bytes).map_err(|_| Error::NoRandom)
}

impl Key {
    /// Generates a random key, in hex.
    pub fn draw() -> Result<String, Error> {
        Ok(Hash(random()?).to_string())
    }

    /// Returns a fingerprint that identifies the key without revealing it.
    pub(crate) fn check(&self) -> Hash {
        Hash::from_digest(hmac::sign(&self.check, &[]).as_ref())
    }

    pub(crate) fn name(&self, contents: &[u8]) -> Hash {
        Hash::from_digest(hmac::sign(&self.names, contents).as_ref())
    }

    /// Encrypts `bytes` with `name` as associated data, so that one file cannot be substituted for another.
    pub(crate) fn seal(&self, name: &[u8], mut bytes: Vec<u8>) -> Result<Vec<u8>, Error> {
        let nonce_bytes = random()?;
        let nonce = Nonce::assume_unique_for_key(nonce_bytes);
        self.seal
            .seal_in_place_append_tag(nonce, Aad::from(name), &mut bytes)
            .expect("invariant: files are smaller than the GCM message size limit");
        bytes.extend(nonce_bytes);
        Ok(bytes)
    }

    pub(crate) fn open(&self, name: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let (bytes, nonce) = sealed.split_last_chunk()?;
        let (mut bytes, nonce) = (bytes.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let opened = self.seal.open_in_place(nonce, Aad::from(name), &mut bytes);
        let length = opened.ok()?.len();
        bytes.truncate(length);
        Some(bytes)
    }

    /// Decrypts a file without its name, and therefore without authentication. The result is untrusted.
    pub(crate) fn peek(&self, sealed: &[u8]) -> Vec<u8> {
        let Some((bytes, nonce)) = sealed.split_last_chunk() else {
            return Vec::new();
        };
        // GCM's keystream depends only on the key and nonce, so encrypting again decrypts. The tag is discarded.
        let (mut bytes, nonce) = (bytes.to_vec(), Nonce::assume_unique_for_key(*nonce));
        let _tag = self
            .seal
            .seal_in_place_separate_tag(nonce, Aad::empty(), &mut bytes);
        bytes
    }
}

impl FromStr for Key {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let secret = Hash::parse(text.trim()).ok_or(Error::BadKey)?;
        let root = hkdf::Salt::new(hkdf::HKDF_SHA256, b"coracle backup").extract(&secret.0);
        let derive = || {
            let seal = UnboundKey::from(root.expand(&[b"seal"], &AES_256_GCM).ok()?);
            Some(Self {
                seal: LessSafeKey::new(seal),
                names: root.expand(&[b"names"], hmac::HMAC_SHA256).ok()?.into(),
                check: root.expand(&[b"check"], hmac::HMAC_SHA256).ok()?.into(),
            })
        };
        derive().ok_or(Error::BadKey)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key")
    }
}
