//! Files with multiple certificate authorities.
//!
//! During a rotation, the cluster trusts both authorities. `ca.crt` holds their certificates, oldest first, and
//! `ca.key` holds their keys in any order.

use std::time::{Duration, SystemTime};

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::UnixTime;
use rustls::server::ParsedCertificate;

use super::authority::{CERTIFICATE_VALIDITY, CLOCK_TOLERANCE, trusted};
use super::certificate::{Validity, certificate_from_pem, certificate_validity};
use super::{Authority, IdentityError};

/// The maximum number of authorities trusted at once.
pub const MAX_AUTHORITIES: usize = 2;

/// Splits PEM text into its sections.
fn parts(pem: &str) -> Vec<String> {
    let (mut parts, mut part) = (Vec::new(), String::new());
    for line in pem.lines() {
        if line.starts_with("-----BEGIN ") {
            part.clear();
        }
        part.push_str(line.trim_end());
        part.push('\n');
        if line.starts_with("-----END ") {
            parts.push(std::mem::take(&mut part));
        }
    }
    parts
}

/// Splits a PEM file into authority certificates.
///
/// # Errors
/// Fails if there are none or too many, or if any certificate is not an authority's.
pub fn authorities(pem: &str) -> Result<Vec<String>, IdentityError> {
    let parts = parts(pem);
    if !(1..=MAX_AUTHORITIES).contains(&parts.len()) {
        return Err(IdentityError::Pem {
            what: "certificate",
            reason: format!(
                "found {} PEM sections, expected 1 to {MAX_AUTHORITIES}",
                parts.len()
            ),
        });
    }
    for part in &parts {
        trusted(part)?;
    }
    Ok(parts)
}

impl Authority {
    /// Loads the authority for `certificate`, using the matching key from `keys`.
    ///
    /// # Errors
    /// Fails if no key matches.
    pub fn find(certificate: &str, keys: &str) -> Result<Self, IdentityError> {
        let keys = parts(keys);
        let mut found = keys.iter().map(|key| Self::from_pem(certificate, key));
        let first = found
            .next()
            .unwrap_or_else(|| Self::from_pem(certificate, ""));
        first.or_else(|error| found.find_map(Result::ok).ok_or(error))
    }
}

/// Returns whether a certificate needs no renewal: it is signed by `authority`, has at most the standard lifetime, and
/// has over a third of that left. Both are in PEM.
pub fn is_fresh(certificate: &str, authority: &str, now: SystemTime) -> bool {
    let has_time = |validity: Validity| {
        let left = |from| validity.ends.duration_since(from).unwrap_or_default();
        let is_usual = left(validity.begins) <= CERTIFICATE_VALIDITY + CLOCK_TOLERANCE;
        is_usual && validity.covers(now) && left(now) > left(validity.begins) / 3
    };
    is_signed_by(certificate, authority).unwrap_or(false)
        && Validity::of(certificate).is_ok_and(has_time)
}

/// Returns whether `authority` signed `certificate`, regardless of expiry. Both are in PEM.
pub fn is_signed_by(certificate: &str, authority: &str) -> Result<bool, IdentityError> {
    let invalid = |error: rustls::Error| IdentityError::Certificate {
        reason: error.to_string(),
    };
    let mut roots = RootCertStore::empty();
    roots.add(trusted(authority)?.1).map_err(invalid)?;
    let own = certificate_from_pem(certificate)?;
    let own = ParsedCertificate::try_from(&own).map_err(invalid)?;
    let (begins, _) = certificate_validity(certificate)?;
    let begun = Duration::from_secs(u64::try_from(begins).unwrap_or_default() + 1);
    let begun = UnixTime::since_unix_epoch(begun);
    let provider = crate::tls::provider();
    let algorithms = provider.signature_verification_algorithms.all;
    Ok(verify_server_cert_signed_by_trust_anchor(&own, &roots, &[], begun, algorithms).is_ok())
}

#[cfg(test)]
mod tests {
    use coracle_proto::NodeId;

    use super::*;

    #[test]
    fn each_authority_is_found_with_its_own_key() {
        let [old, new, other] = [(); 3].map(|()| Authority::generate("prod").expect("made"));
        let certificates = format!("{}\n\n{}", old.cert_pem(), new.cert_pem());
        let keys = format!("{}{}", new.key_pem(), old.key_pem());
        let found = authorities(&certificates).expect("two");
        assert_eq!(found.len(), 2);
        for (certificate, authority) in found.iter().zip([&old, &new]) {
            let pin = Authority::find(certificate, &keys).expect("has its key");
            assert_eq!(
                pin.spki_pin().expect("pin"),
                authority.spki_pin().expect("pin")
            );
        }
        for keys in [other.key_pem(), ""] {
            assert!(Authority::find(&found[0], keys).is_err());
        }
        let node = old.issue_node(NodeId(1)).expect("issued");
        for wrong in [
            "",
            node.cert_pem(),
            &format!("{certificates}{certificates}"),
        ] {
            assert!(authorities(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_certificate_is_fresh_until_its_authority_or_a_part_of_its_time_is_gone() {
        let [own, other] = [(); 2].map(|()| Authority::generate("prod").expect("made"));
        let fresh = own.issue_node(NodeId(1)).expect("issued");
        let now = SystemTime::now();
        assert!(is_fresh(fresh.cert_pem(), own.cert_pem(), now));
        assert!(!is_fresh(fresh.cert_pem(), other.cert_pem(), now));
        let before = now - 2 * CLOCK_TOLERANCE;
        assert!(!is_fresh(fresh.cert_pem(), own.cert_pem(), before));
        let long = own.clone().at(before).extend(fresh.cert_pem());
        assert!(!is_fresh(&long.expect("issued"), own.cert_pem(), now));
        let short = own.issue_node_for(NodeId(1), Duration::from_secs(3600));
        let short = short.expect("issued");
        assert!(!is_fresh(short.cert_pem(), own.cert_pem(), now));
    }
}
