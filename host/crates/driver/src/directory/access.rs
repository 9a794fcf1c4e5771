//! The access tokens of the cluster's clients, with their roles and scopes.
//!
//! The directory stores only the SHA-256 of each secret, so reading the directory reveals no usable token.
//!
//! The *directory* is the cluster's replicated metadata, kept by Raft group 0.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

use coracle_contract::Digest;
use serde::{Deserialize, Serialize};

use super::fsm_tokens::FsmTokens;
use super::refusal::Refusal;
use super::state::{CommandResult, DirectoryState, check_fsm_name, check_name};
use super::tenant::tenant_of;

/// The maximum number of access tokens in a cluster.
pub const MAX_ACCESS_TOKENS: usize = 4096;

/// The maximum number of tokens that one non-admin token may create.
pub(super) const MAX_CHILD_TOKENS: usize = 64;

/// The principal of a cluster's first token.
pub const FIRST_PRINCIPAL: &str = "admin";

/// A permission level. Each role includes the lower ones. The variant order is the storage format, not the rank.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Role {
    /// Inspect and query fsms.
    Read,
    /// Apply commands.
    Write,
    /// Create, upgrade, restore and remove fsms.
    Deploy,
    /// Perform any operation.
    Admin,
    /// The lowest role: metrics, health and status, but no fsm data. Requires the feature `monitor`.
    Monitor,
}

impl Ord for Role {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |role| Self::ALL.iter().position(|ranked| ranked == role);
        rank(self).cmp(&rank(other))
    }
}

impl PartialOrd for Role {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Role {
    /// All roles, lowest first.
    pub const ALL: [Self; 5] = [
        Self::Monitor,
        Self::Read,
        Self::Write,
        Self::Deploy,
        Self::Admin,
    ];

    pub fn word(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Read => "read",
            Self::Write => "write",
            Self::Deploy => "deploy",
            Self::Admin => "admin",
        }
    }
}

/// The resources to which a role applies.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Scope {
    Cluster,
    /// One fsm, which may be created later. The token ends when that fsm is removed.
    Fsm(String),
    /// All fsms and other resources of a tenant.
    Tenant(String),
}

impl Scope {
    /// Returns true if this scope includes `other`.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Cluster, _) => true,
            (Self::Tenant(tenant), Self::Fsm(fsm)) => tenant_of(fsm) == tenant,
            _ => self == other,
        }
    }

    /// Returns the scope's tenant, or `None` for the whole cluster.
    pub fn tenant(&self) -> Option<&str> {
        match self {
            Self::Cluster => None,
            Self::Tenant(tenant) => Some(tenant),
            Self::Fsm(fsm) => Some(tenant_of(fsm)),
        }
    }
}

/// Formats the scope as in `write on fsm kv`.
impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster"),
            Self::Fsm(name) => write!(f, "fsm {name}"),
            Self::Tenant(name) => write!(f, "tenant {name}"),
        }
    }
}

/// The identity and permissions of an access token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessToken {
    /// The name of the token's holder, which several tokens may share. To prevent impersonation, only an admin chooses
    /// names freely: a token that `shop` creates as `till` is named `shop/till`.
    pub principal: String,
    pub role: Role,
    pub scope: Scope,
    /// The expiry time in nanoseconds since the Unix epoch, or `None` if the token never expires.
    pub expires: Option<u64>,
    /// The token that created this one, and with which it is revoked. A token with a parent cannot create others.
    /// `None` if a cluster admin created it, so that replacing an admin's token revokes no others.
    pub parent: Option<Digest>,
}

/// Formats the token's permissions, such as `write on fsm kv`.
impl fmt::Display for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.role.word(), self.scope)
    }
}

impl AccessToken {
    /// Returns the permissions of a cluster's first token.
    pub fn first() -> Self {
        Self {
            principal: FIRST_PRINCIPAL.into(),
            role: Role::Admin,
            scope: Scope::Cluster,
            expires: None,
            parent: None,
        }
    }

    /// Returns true if the token grants `role` on `place`.
    pub fn allows(&self, role: Role, place: &Scope) -> bool {
        self.scope.covers(place) && self.role >= role
    }

    /// Returns true if the token has expired at `time`, in nanoseconds since the Unix epoch.
    pub fn has_ended(&self, time: u64) -> bool {
        self.expires.is_some_and(|expires| expires <= time)
    }

    /// Returns true if the token exceeds `parent` in neither role, scope nor lifetime.
    fn is_within(&self, parent: &Self) -> bool {
        let ends_in_time = match (self.expires, parent.expires) {
            (_, None) => true,
            (None, Some(_)) => false,
            (Some(own), Some(latest)) => own <= latest,
        };
        parent.allows(self.role, &self.scope) && ends_in_time
    }

    /// Returns true for a cluster admin's token that never expires.
    pub fn is_lasting_admin(&self) -> bool {
        self.allows(Role::Admin, &Scope::Cluster) && self.expires.is_none()
    }
}

/// Creates and revokes access tokens.
pub(super) struct TokenRegistry<'a> {
    access: &'a mut AccessTokens,
    fsm_tokens: &'a mut FsmTokens,
}

impl<'a> TokenRegistry<'a> {
    pub(super) fn new(state: &'a mut DirectoryState) -> Self {
        Self {
            access: &mut state.access,
            fsm_tokens: &mut state.fsm_tokens,
        }
    }

    /// Registers the initial token from the leader's configuration. Does nothing if any token exists.
    pub(super) fn create_first(&mut self, token: Digest) -> CommandResult {
        if self.access.is_empty() {
            self.access.insert(token, AccessToken::first());
        }
        Ok(Vec::new())
    }

    pub(super) fn create(
        &mut self,
        time: u64,
        (digest, by): (Digest, Digest),
        mut token: AccessToken,
    ) -> CommandResult {
        check_name(&token.principal)?;
        match &token.scope {
            Scope::Cluster => {}
            Scope::Fsm(name) => check_fsm_name(name)?,
            Scope::Tenant(name) => check_name(name)?,
        }
        let creator = self
            .access
            .get(&by)
            .filter(|creator| !creator.has_ended(time));
        let creator = creator.filter(|_| !self.fsm_tokens.is_ended(&by));
        let creator = creator.ok_or(Refusal::UnknownAccess)?;
        if creator.parent.is_some() || !token.is_within(creator) {
            return Err(Refusal::MoreAccess);
        }
        token.parent = None;
        if !creator.allows(Role::Admin, &Scope::Cluster) {
            token.parent = Some(by);
            token.principal = format!("{}/{}", creator.principal, token.principal);
        }
        // The key of a certificate that has ended with its fsm may be granted access again.
        if let Some(known) = self.access.get(&digest)
            && !self.fsm_tokens.is_ended(&digest)
        {
            let same = *known == token;
            return same.then(Vec::new).ok_or(Refusal::TokenExists);
        }
        // Remove expired children first, or short-lived tokens would fill the list.
        self.access
            .retain(|_, child| child.parent != Some(by) || !child.has_ended(time));
        let is_child = |child: &&AccessToken| child.parent == Some(by);
        // The tokens of removed fsms wait for a restore only as long as there is room for them.
        if self.access.values().filter(is_child).count() == MAX_CHILD_TOKENS {
            self.access
                .retain(|id, child| child.parent != Some(by) || !self.fsm_tokens.is_ended(id));
        }
        if self.access.values().filter(is_child).count() >= MAX_CHILD_TOKENS {
            return Err(Refusal::TooManyAccess);
        }
        if self.access.len() >= MAX_ACCESS_TOKENS {
            // The children of an expired token have expired too.
            let unexpired = self
                .access
                .iter()
                .filter(|(id, known)| !known.has_ended(time) && !self.fsm_tokens.is_ended(id));
            let unexpired: AccessTokens =
                unexpired.map(|(id, known)| (*id, known.clone())).collect();
            if unexpired.len() >= MAX_ACCESS_TOKENS {
                return Err(Refusal::TooManyAccess);
            }
            *self.access = unexpired;
        }
        self.access.insert(digest, token);
        self.fsm_tokens.forget(&digest);
        debug_assert!(
            self.access.len() <= MAX_ACCESS_TOKENS,
            "a new token must fit within the limit"
        );
        Ok(Vec::new())
    }

    /// Revokes a token and all tokens that it created. Idempotent.
    pub(super) fn revoke(&mut self, digest: Digest) -> CommandResult {
        let stays =
            |id: &Digest, token: &AccessToken| *id != digest && token.parent != Some(digest);
        let mut others = self.access.iter().filter(|(id, token)| stays(id, token));
        if self.access.contains_key(&digest) && !others.any(|(_, token)| token.is_lasting_admin()) {
            return Err(Refusal::LastAdmin);
        }
        self.access.retain(|id, token| stays(id, token));
        Ok(Vec::new())
    }
}

/// The access tokens, by their SHA-256.
pub type AccessTokens = BTreeMap<Digest, AccessToken>;

#[cfg(test)]
mod tests {
    use super::super::DirectoryCommand as C;
    use super::*;

    const FIRST: Digest = Digest([1; 32]);
    const NOW: u64 = 1000;

    fn founded() -> DirectoryState {
        let mut state = DirectoryState::default();
        let found = C::FoundAccess { token: FIRST };
        state.apply(1, NOW, found).expect("is applied");
        state
    }

    fn token(role: Role, scope: Scope) -> AccessToken {
        AccessToken {
            principal: "alice".into(),
            role,
            scope,
            expires: None,
            parent: None,
        }
    }

    /// Creates token `number` on behalf of token `by`.
    fn create(
        state: &mut DirectoryState,
        (number, by): (u8, u8),
        token: AccessToken,
    ) -> Result<(), Refusal> {
        let (digest, by) = (Digest([number; 32]), Digest([by; 32]));
        let created = state.apply(2, NOW, C::CreateAccess { digest, by, token });
        created.map(drop)
    }

    fn revoke(state: &mut DirectoryState, number: u8) -> Result<(), Refusal> {
        let digest = Digest([number; 32]);
        state.apply(3, NOW, C::RevokeAccess { digest }).map(drop)
    }

    fn kv() -> Scope {
        Scope::Fsm("kv".into())
    }

    #[test]
    fn a_cluster_has_one_first_token() {
        let mut state = founded();
        let second = C::FoundAccess {
            token: Digest([2; 32]),
        };
        state.apply(2, NOW, second).expect("is applied");
        assert_eq!(state.access.keys().collect::<Vec<_>>(), [&FIRST]);
        assert!(state.access[&FIRST].allows(Role::Admin, &Scope::Cluster));
    }

    #[test]
    fn a_role_includes_those_before_it_and_holds_where_it_was_given() {
        let deploys = token(Role::Deploy, kv());
        for role in [Role::Read, Role::Write, Role::Deploy] {
            assert!(deploys.allows(role, &kv()), "{role:?}");
            for other in [Scope::Fsm("kv2".into()), Scope::Cluster] {
                assert!(!deploys.allows(role, &other), "{role:?} on {other}");
            }
        }
        assert!(!deploys.allows(Role::Admin, &kv()));
    }

    #[test]
    fn a_monitor_is_stored_last_and_ranks_lowest() {
        let stored =
            Role::ALL.map(|role| postcard::to_extend(&role, Vec::new()).expect("encodes")[0]);
        assert_eq!(stored, [4, 0, 1, 2, 3]);
        let mut state = founded();
        create(&mut state, (2, 1), token(Role::Monitor, Scope::Cluster)).expect("is made");
        let refused = create(&mut state, (3, 2), token(Role::Read, kv()));
        assert_eq!(refused, Err(Refusal::MoreAccess));
        assert_eq!(revoke(&mut state, 1), Err(Refusal::LastAdmin));
        assert_eq!(DirectoryState::decode(&state.encode()), Ok(state));
    }

    #[test]
    fn a_tenants_token_is_good_for_its_fsms_and_for_no_others() {
        let shop = Scope::Tenant("shop".into());
        let fsm = |name: &str| Scope::Fsm(name.into());
        assert!(shop.covers(&shop) && shop.covers(&fsm("shop/orders")));
        for other in [
            fsm("shop"),
            fsm("shopping/orders"),
            fsm("orders"),
            Scope::Tenant("bank".into()),
            Scope::Cluster,
        ] {
            assert!(!shop.covers(&other), "{other}");
            assert!(!other.covers(&shop) || other == Scope::Cluster, "{other}");
        }
        assert!(Scope::Tenant("default".into()).covers(&fsm("orders")));
    }

    #[test]
    fn nobody_gives_more_than_he_has() {
        let mut state = founded();
        let mut deploys = token(Role::Deploy, kv());
        deploys.expires = Some(NOW + 5);
        create(&mut state, (2, 1), deploys).expect("is made");
        let until = |role, scope, expires| AccessToken {
            expires,
            ..token(role, scope)
        };
        let more = [
            until(Role::Admin, kv(), Some(NOW + 5)),
            until(Role::Read, Scope::Cluster, Some(NOW + 5)),
            until(Role::Read, Scope::Fsm("other".into()), Some(NOW + 5)),
            until(Role::Read, kv(), Some(NOW + 6)),
            until(Role::Read, kv(), None),
        ];
        for token in more {
            let refused = create(&mut state, (3, 2), token.clone());
            assert_eq!(refused, Err(Refusal::MoreAccess), "{token:?}");
        }
        let same = until(Role::Deploy, kv(), Some(NOW + 5));
        create(&mut state, (3, 2), same).expect("is made");
    }

    #[test]
    fn a_token_that_has_ended_or_is_none_makes_no_others() {
        let mut state = founded();
        let mut short = token(Role::Read, kv());
        short.expires = Some(NOW);
        create(&mut state, (2, 1), short.clone()).expect("is made");
        for by in [2, 9] {
            let refused = create(&mut state, (3, by), short.clone());
            assert_eq!(refused, Err(Refusal::UnknownAccess));
        }
    }

    #[test]
    fn what_was_made_with_a_token_goes_with_it_unless_an_admin_made_it() {
        let mut state = founded();
        create(&mut state, (2, 1), token(Role::Admin, Scope::Cluster)).expect("is made");
        for (number, by) in [(3, 1), (4, 3), (5, 3), (6, 1)] {
            create(&mut state, (number, by), token(Role::Read, kv())).expect("is made");
        }
        let left = |state: &DirectoryState| -> Vec<u8> {
            state.access.keys().map(|digest| digest.0[0]).collect()
        };
        revoke(&mut state, 3).expect("is revoked");
        revoke(&mut state, 3).expect("again");
        assert_eq!(left(&state), [1, 2, 6]);
        revoke(&mut state, 1).expect("there is another admin");
        assert_eq!(left(&state), [2, 6]);
    }

    #[test]
    fn nobody_passes_for_somebody_else() {
        let mut state = founded();
        let named = |name: &str| AccessToken {
            principal: name.into(),
            ..token(Role::Write, kv())
        };
        create(&mut state, (2, 1), named("shop")).expect("is made");
        create(&mut state, (3, 2), named("admin")).expect("is made");
        assert_eq!(state.access[&Digest([3; 32])].principal, "shop/admin");
        let further = create(&mut state, (4, 3), named("admin"));
        assert_eq!(further, Err(Refusal::MoreAccess));
        assert!(create(&mut state, (4, 1), named("shop/admin")).is_err());
    }

    #[test]
    fn nobody_takes_all_the_room_there_is_for_tokens() {
        let mut state = founded();
        create(&mut state, (2, 1), token(Role::Read, kv())).expect("is made");
        for number in 0..MAX_CHILD_TOKENS as u8 {
            create(&mut state, (100 + number, 2), token(Role::Read, kv())).expect("is made");
        }
        let refused = create(&mut state, (3, 2), token(Role::Read, kv()));
        assert_eq!(refused, Err(Refusal::TooManyAccess));
        create(&mut state, (3, 1), token(Role::Read, kv())).expect("an admin makes others");
    }

    #[test]
    fn nobody_locks_everybody_out() {
        let mut state = founded();
        assert_eq!(revoke(&mut state, 1), Err(Refusal::LastAdmin));
        let mut second = token(Role::Admin, Scope::Cluster);
        second.expires = Some(NOW + 5);
        create(&mut state, (2, 1), second).expect("is made");
        assert_eq!(
            revoke(&mut state, 1),
            Err(Refusal::LastAdmin),
            "it will end"
        );
        revoke(&mut state, 2).expect("the first stays");
    }

    #[test]
    fn tokens_that_have_ended_make_room() {
        let mut state = founded();
        let mut ended = token(Role::Read, kv());
        ended.expires = Some(NOW);
        for number in 1..MAX_ACCESS_TOKENS as u64 {
            let mut digest = Digest([0; 32]);
            digest.0[..8].copy_from_slice(&number.to_le_bytes());
            state.access.insert(digest, ended.clone());
        }
        assert_eq!(state.access.len(), MAX_ACCESS_TOKENS);
        create(&mut state, (7, 1), token(Role::Read, kv())).expect("is made");
        assert_eq!(state.access.len(), 2);
    }
}
