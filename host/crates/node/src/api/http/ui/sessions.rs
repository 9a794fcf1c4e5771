//! The console's sign-in links and sessions. They are kept in one node's memory, so they need no quorum.
//!
//! A session maps to a token digest, which admission checks on every request. Session secrets are also stored only as
//! digests.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use coracle_client::{Code, ConsoleLink, random_key};
use coracle_contract::Digest;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::access::{self, digest};
use crate::api::{ApiError, Caller};

/// The maximum total number of links and sessions.
const MAX_CONSOLE_SESSIONS: usize = 1024;

#[derive(Debug, Default)]
pub(in crate::api::http) struct Sessions(Mutex<BTreeMap<Digest, SessionEntry>>);

/// A link or session, keyed by the digest of its code or secret.
#[derive(Debug)]
struct SessionEntry {
    token: Digest,
    /// The token charged for this entry. Child tokens share their parent's allowance.
    owner: Digest,
    ends: Instant,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    Link {
        ttl: Duration,
    },
    Open {
        cookie: Digest,
        alive: watch::Sender<()>,
    },
}

/// The session credentials issued for a link.
pub(super) struct Opened {
    pub(super) secret: String,
    /// The cookie, as `NAME=VALUE`.
    pub(super) cookie: String,
    pub(super) ttl: Duration,
}

/// The session of an authenticated request.
#[derive(Debug, Clone)]
pub(super) struct Session {
    key: Digest,
    pub(super) token: Digest,
    pub(super) ends: Instant,
    alive: watch::Receiver<()>,
}

impl Session {
    pub(super) async fn ended(mut self) {
        let _late_or_closed = timeout_at(self.ends, self.alive.changed()).await;
    }
}

impl Sessions {
    /// Creates a link that expires after `within`, for a session that lasts for `ttl`.
    pub(super) fn link(
        &self,
        caller: &Caller,
        within: Duration,
        ttl: Duration,
    ) -> Result<ConsoleLink, ApiError> {
        let (code, now) = (random_secret()?, Instant::now());
        let kept = SessionEntry {
            token: caller.token,
            owner: caller.access.parent.unwrap_or(caller.token),
            ends: now + within,
            stage: Stage::Link { ttl },
        };
        let mut all = self.all();
        all.retain(|_, entry| entry.ends > now);
        if all.len() >= MAX_CONSOLE_SESSIONS {
            evict_one(&mut all);
        }
        all.insert(digest(&code), kept);
        let mut link = ConsoleLink::default();
        // A fragment stays out of proxy logs, and link previews do not consume it.
        link.path = format!("/ui/#link={code}");
        (link.link_seconds, link.ttl_seconds) = (within.as_secs(), ttl.as_secs());
        Ok(link)
    }

    /// Consumes a link and opens its session.
    pub(super) fn open(&self, code: &str) -> Result<Opened, ApiError> {
        let (secret, now) = (random_secret()?, Instant::now());
        let (link, key) = (digest(code), digest(&secret));
        let cookie = format!("{}={}", cookie_name(&key), random_secret()?);
        let mut all = self.all();
        let found = all.get(&link).filter(|entry| entry.ends > now);
        let Some(&SessionEntry {
            token,
            owner,
            stage: Stage::Link { ttl },
            ..
        }) = found
        else {
            return Err(ended(
                "this link was used already, has expired, or belongs to another node",
            ));
        };
        all.remove(&link);
        let stage = Stage::Open {
            cookie: digest(&cookie),
            alive: watch::Sender::new(()),
        };
        all.insert(
            key,
            SessionEntry {
                token,
                owner,
                ends: now + ttl,
                stage,
            },
        );
        Ok(Opened {
            secret,
            cookie,
            ttl,
        })
    }

    /// The session with this secret, if its cookie is among these.
    pub(super) fn find<'a>(
        &self,
        secret: &str,
        cookies: impl Iterator<Item = &'a str>,
    ) -> Option<Session> {
        let key = digest(secret);
        let name = cookie_name(&key);
        let shown: Vec<_> = cookies
            .filter(|cookie| cookie.starts_with(&name))
            .map(digest)
            .collect();
        let all = self.all();
        let kept = all.get(&key).filter(|entry| entry.ends > Instant::now())?;
        match &kept.stage {
            Stage::Open { cookie, alive } if shown.contains(cookie) => Some(Session {
                key,
                token: kept.token,
                ends: kept.ends,
                alive: alive.subscribe(),
            }),
            _ => None,
        }
    }

    /// Ends a session and returns its cookie name.
    pub(super) fn close(&self, session: &Session) -> String {
        self.all().remove(&session.key);
        cookie_name(&session.key)
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<Digest, SessionEntry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Evicts the earliest-expiring entry of the owner with the most entries.
fn evict_one(all: &mut BTreeMap<Digest, SessionEntry>) {
    let mut counts: BTreeMap<Digest, usize> = BTreeMap::new();
    for kept in all.values() {
        *counts.entry(kept.owner).or_default() += 1;
    }
    let largest_owner = counts
        .into_iter()
        .max_by_key(|entry| entry.1)
        .map(|entry| entry.0);
    let candidates = all
        .iter()
        .filter(|(_, entry)| Some(entry.owner) == largest_owner);
    if let Some((&key, _)) = candidates.min_by_key(|(_, entry)| entry.ends) {
        all.remove(&key);
    }
}

/// Returns a per-session cookie name, because all tabs and all nodes on a host share their cookies.
fn cookie_name(key: &Digest) -> String {
    format!("coracle-{}", access::id(key))
}

fn random_secret() -> Result<String, ApiError> {
    random_key().map_err(|error| ApiError::new(Code::Internal, error.to_string()))
}

pub(super) fn ended(detail: &str) -> ApiError {
    ApiError::new(Code::Unauthorized, detail)
        .with_hint("get a new link from `coracle ui`, or from `.ui` in the shell of `coracle demo` or `coracle dev`")
}

#[cfg(test)]
mod tests {
    use coracle_driver::directory::AccessToken;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    fn code(sessions: &Sessions, token: &str, parent: Option<Digest>, within: Duration) -> String {
        let access = AccessToken {
            parent,
            ..AccessToken::first()
        }
        .into();
        let caller = Caller {
            token: digest(token),
            access,
        };
        let link = sessions.link(&caller, within, HOUR).unwrap();
        link.path.split_once('=').unwrap().1.to_owned()
    }

    #[test]
    fn a_link_that_is_too_old_opens_nothing() {
        let sessions = Sessions::default();
        assert!(
            sessions
                .open(&code(&sessions, "a", None, Duration::ZERO))
                .is_err()
        );
    }

    #[test]
    fn whoever_makes_too_many_links_loses_only_their_own() {
        let sessions = Sessions::default();
        let admins = [(); 2].map(|()| code(&sessions, "admin", None, HOUR));
        for child in 0..MAX_CONSOLE_SESSIONS + 10 {
            code(&sessions, &child.to_string(), Some(digest("shop")), HOUR);
        }
        assert_eq!(sessions.all().len(), MAX_CONSOLE_SESSIONS);
        assert!(admins.iter().all(|link| sessions.open(link).is_ok()));
    }
}
