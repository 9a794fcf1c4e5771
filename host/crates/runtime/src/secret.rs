//! The secret with which a node authenticates its own compiled code.

use sha2::{Digest as _, Sha256};

pub(crate) const MAC_BYTES: usize = 32;

/// HMAC-SHA256 (RFC 2104) under the node's secret.
pub(crate) struct Secret(pub(crate) [u8; 32]);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl Secret {
    pub(crate) fn mac(&self, context: &[u8], code: &[u8]) -> [u8; MAC_BYTES] {
        let pad = |byte: u8| {
            let mut block = [byte; 64];
            block
                .iter_mut()
                .zip(self.0)
                .for_each(|(pad, key)| *pad ^= key);
            Sha256::new().chain_update(block)
        };
        let inner = pad(0x36)
            .chain_update(context)
            .chain_update(code)
            .finalize();
        pad(0x5c).chain_update(inner).finalize().into()
    }

    /// Verifies a MAC in constant time.
    pub(crate) fn verifies(&self, mac: &[u8; MAC_BYTES], context: &[u8], code: &[u8]) -> bool {
        let expected = self.mac(context, code);
        expected
            .iter()
            .zip(mac)
            .fold(0, |difference, (a, b)| difference | (a ^ b))
            == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mac_is_rfc_4231_hmac_sha256() {
        // RFC 4231 test case 1 has a key of 20 bytes; zero padding is part of HMAC.
        let mut key = [0; 32];
        key[..20].fill(0x0b);
        let mac = Secret(key).mac(b"Hi ", b"There");
        assert_eq!(mac[..4], [0xb0, 0x34, 0x4c, 0x61]);
        assert_eq!(mac[28..], [0x2e, 0x32, 0xcf, 0xf7]);
        assert!(Secret(key).verifies(&mac, b"Hi There", b""));
        assert!(!Secret([1; 32]).verifies(&mac, b"Hi There", b""));
    }
}
