//! Loads trusted root certificates for S3 and for hooks.

use std::path::Path;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

/// Reads the roots in a PEM file, skipping malformed ones. An unreadable file yields an empty store.
pub fn read_roots(file: &Path) -> RootCertStore {
    let bytes = std::fs::read(file).unwrap_or_default();
    // Parse each section separately, so that a truncated one does not break the next.
    let mut sections: Vec<Vec<u8>> = Vec::new();
    for line in bytes.split_inclusive(|byte| matches!(*byte, b'\n' | b'\r')) {
        if line.starts_with(b"-----BEGIN ") {
            sections.push(Vec::new());
        }
        if let Some(section) = sections.last_mut() {
            section.extend_from_slice(line);
        }
    }
    let parsed = sections
        .iter()
        .map(|section| CertificateDer::from_pem_slice(section));
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(parsed.filter_map(Result::ok));
    roots
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_malformed_section_costs_no_other() {
        let made = rcgen::generate_simple_self_signed(["a.test".to_owned()]).unwrap();
        let (good, file) = (made.cert.pem(), tempfile::NamedTempFile::new().unwrap());
        for bad in [
            "-----BEGIN CERTIFICATE-----\n!!!!\n-----END CERTIFICATE-----\n",
            "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
            "-----BEGIN CERTIFICATE-----\nAAAA\n",
            "-----BEGIN CERTIFICATE--\n",
        ] {
            std::fs::write(file.path(), format!("# first\n{good}{bad}{good}")).unwrap();
            assert_eq!(read_roots(file.path()).len(), 2, "{bad}");
        }
    }
}
