//! Reads names, keys and validity periods from certificates.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::SubjectPublicKeyInfo;
use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use sha2::{Digest as _, Sha256};
use x509_parser::extensions::GeneralName;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::{IdentityError, Name};

/// The validity period of a certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    pub begins: SystemTime,
    pub ends: SystemTime,
}

impl Validity {
    /// Reads the validity of a certificate in PEM.
    pub fn of(pem: &str) -> Result<Self, IdentityError> {
        let time = |seconds| UNIX_EPOCH + Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
        let (begins, ends) = certificate_validity(pem)?;
        let (begins, ends) = (time(begins), time(ends));
        Ok(Self { begins, ends })
    }

    /// Returns whether `time` is within the period.
    pub fn covers(&self, time: SystemTime) -> bool {
        (self.begins..=self.ends).contains(&time)
    }
}

/// Returns the name in a PEM certificate, without verifying its signature.
pub fn certificate_name(pem: &str) -> Result<Name, IdentityError> {
    name_of(&certificate_from_pem(pem)?)
}

/// Returns whether a PEM certificate is valid for `host`.
pub fn certificate_has_host(pem: &str, host: &str) -> bool {
    let (Ok(certificate), Ok(host)) = (certificate_from_pem(pem), ServerName::try_from(host))
    else {
        return false;
    };
    ParsedCertificate::try_from(&certificate)
        .is_ok_and(|parsed| verify_server_name(&parsed, &host).is_ok())
}

/// The host names and addresses among the subject alternative names.
pub(super) fn hosts_of(certificate: &CertificateDer<'_>) -> Result<Vec<String>, IdentityError> {
    let parsed = parse(certificate)?;
    let names = parsed.subject_alternative_name();
    let names = names.map_err(|error| malformed(&error))?;
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
            .ok()
            .map(|address| address.to_string()),
        _ => None,
    };
    let names = names
        .iter()
        .flat_map(|extension| &extension.value.general_names);
    Ok(names.filter_map(host).collect())
}

/// Returns the expiry of a PEM certificate, in seconds since the Unix epoch.
pub fn certificate_expiry(pem: &str) -> Result<i64, IdentityError> {
    certificate_validity(pem).map(|(_, ends)| ends)
}

/// Returns the start and end of a certificate's validity, in seconds since the Unix epoch.
pub(super) fn certificate_validity(pem: &str) -> Result<(i64, i64), IdentityError> {
    let certificate = certificate_from_pem(pem)?;
    let parsed = parse(&certificate)?;
    let validity = parsed.validity();
    Ok((
        validity.not_before.timestamp(),
        validity.not_after.timestamp(),
    ))
}

/// The one coracle URI among the subject alternative names.
pub(crate) fn name_of(certificate: &CertificateDer<'_>) -> Result<Name, IdentityError> {
    let parsed = parse(certificate)?;
    let names = parsed
        .subject_alternative_name()
        .map_err(|error| malformed(&error))?;
    let uris: Vec<&str> = names
        .iter()
        .flat_map(|extension| &extension.value.general_names)
        .filter_map(|name| match name {
            GeneralName::URI(uri) if uri.starts_with("coracle:") => Some(*uri),
            _ => None,
        })
        .collect();
    match uris[..] {
        [uri] => uri.parse(),
        _ => Err(IdentityError::Names { found: uris.len() }),
    }
}

/// Returns the SHA-256 of a PEM certificate's subject public key info. Join tickets pin the authority by this hash.
pub fn spki_pin(pem: &str) -> Result<[u8; 32], IdentityError> {
    pin_of(&certificate_from_pem(pem)?)
}

/// Returns the [`spki_pin`] of a certificate in DER.
pub(crate) fn pin_of(certificate: &CertificateDer<'_>) -> Result<[u8; 32], IdentityError> {
    let parsed = parse(certificate)?;
    Ok(Sha256::digest(parsed.public_key().raw).into())
}

/// The subject's public key, as in the certificate.
pub(super) fn public_key_of(certificate: &CertificateDer<'_>) -> Result<Vec<u8>, IdentityError> {
    let parsed = parse(certificate)?;
    Ok(parsed.public_key().subject_public_key.data.to_vec())
}

/// The subject's public key in the form in which it can be signed again.
pub(super) fn subject_key(
    certificate: &CertificateDer<'_>,
) -> Result<SubjectPublicKeyInfo, IdentityError> {
    let parsed = parse(certificate)?;
    SubjectPublicKeyInfo::from_der(parsed.public_key().raw).map_err(|error| malformed(&error))
}

pub(super) fn certificate_from_pem(pem: &str) -> Result<CertificateDer<'static>, IdentityError> {
    CertificateDer::from_pem_slice(pem.as_bytes()).map_err(|error| IdentityError::Pem {
        what: "certificate",
        reason: error.to_string(),
    })
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Result<X509Certificate<'a>, IdentityError> {
    match X509Certificate::from_der(certificate.as_ref()) {
        Ok(([], parsed)) => Ok(parsed),
        Ok((rest, _)) => Err(IdentityError::Certificate {
            reason: format!("{} unexpected trailing bytes", rest.len()),
        }),
        Err(error) => Err(malformed(&error)),
    }
}

fn malformed(error: &dyn std::fmt::Display) -> IdentityError {
    IdentityError::Certificate {
        reason: error.to_string(),
    }
}
