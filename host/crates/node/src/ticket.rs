//! Tickets (join tokens): one string with everything that a new node needs to find and join its cluster.
//!
//! A ticket is `crc1`, followed by its fields (postcard) and the first four bytes of their SHA-256, in lower-case
//! base32. Any host names are encoded last, where earlier releases ignore them.

use std::fmt;
use std::net::SocketAddr;
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coracle_client::MemberRole;
use coracle_transport::Address;
use data_encoding::BASE32_NOPAD;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

/// The prefix of every ticket.
const PREFIX: &str = "crc1";

/// The maximum number of addresses in a ticket.
pub const MAX_ADDRESSES: usize = 4;

/// Length of the checksum in bytes.
const CHECK_BYTES: usize = 4;

/// Longest ticket in characters.
const MAX_TICKET: usize = 2048;

/// The secret by which a node proves that it has the ticket. It is never sent.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub [u8; 16]);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ticket {
    /// The cluster's name.
    pub cluster: String,
    /// SHA-256 of the public key of the cluster's authority.
    pub pin: [u8; 32],
    /// Addresses of nodes of the cluster, at most [`MAX_ADDRESSES`].
    pub addresses: Vec<Address>,
    pub token: u64,
    pub secret: Secret,
    /// The role of a node that joins with it.
    pub role: MemberRole,
    /// Time at which it expires, in seconds since the Unix epoch.
    pub expires: u64,
}

/// The fields that every release reads.
#[derive(Serialize, Deserialize)]
struct Fields {
    cluster: String,
    pin: [u8; 32],
    addresses: Vec<SocketAddr>,
    token: u64,
    secret: Secret,
    role: MemberRole,
    expires: u64,
}

/// Errors of tickets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    #[error(
        "this is not a ticket: a ticket begins with {PREFIX}; create one with `coracle ticket create`"
    )]
    NoTicket,
    #[error("the ticket is damaged: copy it again in full, without spaces or line breaks")]
    Damaged,
    #[error(
        "the ticket expired {ago:?} ago according to this machine's clock: create a new one with `coracle ticket \
         create`, or correct the clock"
    )]
    Expired { ago: Duration },
}

impl Ticket {
    /// Checks that the ticket has not expired.
    ///
    /// # Errors
    ///
    /// [`TicketError::Expired`].
    pub fn check(&self, now: SystemTime) -> Result<(), TicketError> {
        // An expiry time that overflows is never reached.
        let Some(expires) = UNIX_EPOCH.checked_add(Duration::from_secs(self.expires)) else {
            return Ok(());
        };
        match now.duration_since(expires) {
            Ok(ago) if !ago.is_zero() => Err(TicketError::Expired {
                ago: Duration::from_secs(ago.as_secs()),
            }),
            _ => Ok(()),
        }
    }

    /// The id of the token as text.
    pub fn token_id(&self) -> String {
        format!("{:016x}", self.token)
    }

    fn encode(&self) -> postcard::Result<Vec<u8>> {
        let fields = Fields {
            cluster: self.cluster.clone(),
            pin: self.pin,
            addresses: self.addresses.iter().filter_map(Address::socket).collect(),
            token: self.token,
            secret: self.secret,
            role: self.role,
            expires: self.expires,
        };
        let names: Vec<_> = self
            .addresses
            .iter()
            .filter(|address| address.is_name())
            .collect();
        match names.is_empty() {
            true => postcard::to_stdvec(&fields),
            false => postcard::to_stdvec(&(fields, names)),
        }
    }

    fn decode(bytes: &[u8]) -> postcard::Result<Self> {
        let (fields, rest) = postcard::take_from_bytes::<Fields>(bytes)?;
        let mut addresses: Vec<Address> = fields.addresses.into_iter().map(Into::into).collect();
        if !rest.is_empty() {
            let names: Vec<Address> = postcard::from_bytes(rest)?;
            addresses.extend(names.into_iter().filter(Address::is_name));
        }
        Ok(Self {
            cluster: fields.cluster,
            pin: fields.pin,
            addresses,
            token: fields.token,
            secret: fields.secret,
            role: fields.role,
            expires: fields.expires,
        })
    }
}

impl Secret {
    /// Derives the verifier, which the cluster stores. It is the key for creating and checking proofs.
    pub fn verifier(self) -> [u8; 32] {
        let mut hash = Sha256::new();
        hash.update(b"coracle join verifier 1");
        hash.update(self.0);
        hash.finalize().into()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("redacted")
    }
}

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = self.encode().map_err(|_| fmt::Error)?;
        let check = check(&bytes);
        bytes.extend(check);
        let text = BASE32_NOPAD.encode(&bytes).to_ascii_lowercase();
        write!(f, "{PREFIX}{text}")
    }
}

impl FromStr for Ticket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Self, TicketError> {
        let text = text.trim();
        let body = text.strip_prefix(PREFIX).ok_or(TicketError::NoTicket)?;
        if body.len() > MAX_TICKET {
            return Err(TicketError::Damaged);
        }
        let bytes = BASE32_NOPAD
            .decode(body.to_ascii_uppercase().as_bytes())
            .map_err(|_| TicketError::Damaged)?;
        let fields = bytes.len().checked_sub(CHECK_BYTES);
        let (fields, sum) = bytes.split_at(fields.ok_or(TicketError::Damaged)?);
        if check(fields) != sum {
            return Err(TicketError::Damaged);
        }
        let ticket = Self::decode(fields).map_err(|_| TicketError::Damaged)?;
        if ticket.addresses.is_empty() || ticket.addresses.len() > MAX_ADDRESSES {
            return Err(TicketError::Damaged);
        }
        Ok(ticket)
    }
}

fn check(fields: &[u8]) -> [u8; CHECK_BYTES] {
    let hash = Sha256::digest(fields);
    std::array::from_fn(|i| hash[i])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket() -> Ticket {
        Ticket {
            cluster: "c-1234".into(),
            pin: [7; 32],
            addresses: vec!["127.0.0.1:7400".parse().expect("address")],
            token: 0x0102,
            secret: Secret([9; 16]),
            role: MemberRole::Witness,
            expires: 1_800_000_000,
        }
    }

    #[test]
    fn a_ticket_is_one_word_and_survives_being_copied() {
        let text = ticket().to_string();
        assert!(text.starts_with("crc1") && text.bytes().all(|b| b.is_ascii_alphanumeric()));
        assert_eq!(format!(" {text}\n").parse(), Ok(ticket()));
    }

    #[test]
    fn a_ticket_has_its_golden_text() {
        let kept = coracle_golden::text("../../golden/ticket.v1.txt", &ticket().to_string());
        assert_eq!(kept.parse(), Ok(ticket()));
    }

    #[test]
    fn names_follow_what_earlier_releases_read() {
        let mut named = ticket();
        named.addresses.push("db2:7400".parse().expect("address"));
        let before = ticket().encode().expect("encodes");
        assert!(named.encode().expect("encodes").starts_with(&before));
        let kept = coracle_golden::text("../../golden/ticket.v2.txt", &named.to_string());
        assert_eq!(kept.parse(), Ok(named));
    }

    #[test]
    fn every_single_wrong_or_missing_character_is_noticed() {
        let text = ticket().to_string();
        for place in PREFIX.len()..text.len() {
            let mut bytes = text.clone().into_bytes();
            bytes[place] = if bytes[place] == b'a' { b'b' } else { b'a' };
            let wrong = String::from_utf8(bytes).expect("ascii");
            assert_eq!(
                wrong.parse::<Ticket>(),
                Err(TicketError::Damaged),
                "{place}"
            );
            let short = &text[..place];
            assert_eq!(
                short.parse::<Ticket>(),
                Err(TicketError::Damaged),
                "{place}"
            );
        }
        assert_eq!("kv".parse::<Ticket>(), Err(TicketError::NoTicket));
    }

    #[test]
    fn an_expired_ticket_says_for_how_long() {
        let expires = UNIX_EPOCH + Duration::from_secs(ticket().expires);
        assert_eq!(ticket().check(expires), Ok(()));
        let error = ticket().check(expires + Duration::from_secs(90));
        assert_eq!(
            error,
            Err(TicketError::Expired {
                ago: Duration::from_secs(90)
            })
        );
    }

    #[test]
    fn a_ticket_that_expires_after_the_end_of_time_is_good() {
        let for_ever = Ticket {
            expires: u64::MAX,
            ..ticket()
        };
        assert_eq!(for_ever.check(SystemTime::now()), Ok(()));
    }

    #[test]
    fn the_secret_is_not_printed() {
        assert!(!format!("{:?}", ticket()).contains("9, 9"));
    }
}
