//! Plugin signatures: ed25519 over the plugin's digest, stored in a separate file next to it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use coracle_contract::Digest;
use data_encoding::{BASE64, HEXLOWER};
use ring::rand::SystemRandom;
use ring::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};

/// The domain separator that prevents other signatures from being valid for a plugin.
const CONTEXT: &[u8] = b"coracle plugin v1\0";

/// The PEM delimiters of a PKCS #8 private key.
const BEGIN: &str = "-----BEGIN PRIVATE KEY-----";
const END: &str = "-----END PRIVATE KEY-----";

/// A plugin signature. Its text form is one line with the public key and the signature in hex.
#[derive(Clone, PartialEq, Eq)]
pub struct Signature {
    /// The public key.
    pub signer: [u8; 32],
    signature: [u8; 64],
}

/// An error in a key or signature.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The text is not a valid [`Signature`].
    #[error("expected a line with a public key (64 hex digits) and a signature (128 hex digits)")]
    Malformed,
    /// The signature does not match the plugin and signer.
    #[error("the signature does not match this signer and plugin")]
    Wrong,
    /// The input is not a private ed25519 key.
    #[error("expected a private ed25519 key in PEM, as created by `coracle plugin key`")]
    BadKey,
    /// The operating system has no random bytes.
    #[error("the system's random number generator is unavailable")]
    NoRandom,
}

fn message(plugin: &Digest) -> Vec<u8> {
    [CONTEXT, &plugin.0].concat()
}

impl Signature {
    /// Signs a plugin with a private key in PEM.
    ///
    /// # Errors
    /// Fails if `key` is not a private ed25519 key.
    pub fn make(key: &str, plugin: &Digest) -> Result<Self, SignatureError> {
        let body = key
            .split_once(BEGIN)
            .and_then(|(_, rest)| rest.split_once(END));
        let body: String = body
            .map_or("", |(body, _)| body)
            .split_whitespace()
            .collect();
        let key = BASE64.decode(body.as_bytes()).ok();
        let key = key.and_then(|key| Ed25519KeyPair::from_pkcs8_maybe_unchecked(&key).ok());
        let key = key.ok_or(SignatureError::BadKey)?;
        let signature = key.sign(&message(plugin));
        let signer = key.public_key().as_ref().try_into();
        Ok(Self {
            signer: signer.map_err(|_| SignatureError::BadKey)?,
            signature: signature
                .as_ref()
                .try_into()
                .map_err(|_| SignatureError::BadKey)?,
        })
    }

    /// Verifies the signature for `plugin`.
    ///
    /// # Errors
    /// Fails if the signature does not match the plugin and signer.
    pub fn verify(&self, plugin: &Digest) -> Result<(), SignatureError> {
        let signer = UnparsedPublicKey::new(&ED25519, self.signer);
        let verified = signer.verify(&message(plugin), &self.signature);
        verified.map_err(|_| SignatureError::Wrong)
    }
}

/// A new private key in PEM.
///
/// # Errors
/// If the operating system has no random bytes.
pub fn new_key() -> Result<String, SignatureError> {
    let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new());
    let key = key.map_err(|_| SignatureError::NoRandom)?;
    Ok(format!("{BEGIN}\n{}\n{END}\n", BASE64.encode(key.as_ref())))
}

/// Returns the path of a plugin's signature file.
pub fn beside(plugin: &Path) -> PathBuf {
    let mut name = plugin.as_os_str().to_owned();
    name.push(".sig");
    name.into()
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (signer, signature) = (self.signer, self.signature);
        write!(
            f,
            "{} {}",
            HEXLOWER.encode(&signer),
            HEXLOWER.encode(&signature)
        )
    }
}

impl fmt::Debug for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Signature {
    type Err = SignatureError;

    fn from_str(text: &str) -> Result<Self, SignatureError> {
        let (signer, signature) = text.split_once(' ').ok_or(SignatureError::Malformed)?;
        let decode = |hex: &str| HEXLOWER.decode(hex.as_bytes()).ok();
        let signer = decode(signer).and_then(|key| key.try_into().ok());
        let signature = decode(signature).and_then(|signature| signature.try_into().ok());
        match (signer, signature) {
            (Some(signer), Some(signature)) => Ok(Self { signer, signature }),
            _ => Err(SignatureError::Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_signature_is_good_for_its_signer_and_its_plugin_alone() {
        let (key, other) = (new_key().expect("a key"), new_key().expect("a key"));
        let plugin = Digest([7; 32]);
        let signature = Signature::make(&key, &plugin).expect("signs");
        let read: Signature = signature.to_string().parse().expect("reads");
        assert_eq!(read.verify(&plugin), Ok(()));
        assert_eq!(read.verify(&Digest([8; 32])), Err(SignatureError::Wrong));
        let forged = Signature {
            signer: Signature::make(&other, &plugin).expect("signs").signer,
            ..read
        };
        assert_eq!(forged.verify(&plugin), Err(SignatureError::Wrong));
    }

    #[test]
    fn what_is_no_key_or_signature_is_refused() {
        for text in [
            "",
            "ab",
            "ab cd",
            &format!("{} {}", "0".repeat(64), "0".repeat(126)),
        ] {
            let refused = text.parse::<Signature>();
            assert_eq!(refused, Err(SignatureError::Malformed), "{text}");
        }
        for key in ["", &format!("{BEGIN}\nAAAA\n{END}")] {
            let refused = Signature::make(key, &Digest([7; 32]));
            assert_eq!(refused, Err(SignatureError::BadKey));
        }
    }
}
