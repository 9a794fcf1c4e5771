//! Checks access control after each directory command, independently of the directory's own logic.

use std::collections::{BTreeMap, BTreeSet};

use coracle_contract::Digest;
use coracle_driver::directory::{
    AccessToken, DirectoryCommand as C, DirectoryState, Quota, Role, Scope, Signer,
};

use super::{Check, violated};

const NAME: &str = "access";

/// The maximum number of tokens that a caller other than a cluster admin may create.
const MOST_MADE: usize = 64;

const ROLES: [Role; 4] = [Role::Read, Role::Write, Role::Deploy, Role::Admin];

/// The tenants that commands can refer to.
pub const TENANTS: [&str; 2] = ["shop", "bank"];

/// The fsms of those tenants, and one fsm without a tenant.
pub const FSMS: [&str; 4] = ["shop/a", "shop/b", "bank/a", "a"];

/// The state of the access control checker.
#[derive(Debug, Default)]
pub struct Access {
    /// The tenants that may use each plugin. `None` means all tenants.
    owners: BTreeMap<Digest, Option<BTreeSet<String>>>,
    signed: BTreeSet<(Digest, Signer)>,
    trusted: BTreeMap<String, BTreeSet<Signer>>,
}

fn tenant(fsm: &str) -> &str {
    let end = fsm.find('/');
    end.map_or("default", |end| &fsm[..end])
}

/// Returns every scope in which a role can apply.
pub fn places() -> Vec<Scope> {
    let tenants = TENANTS.map(|name| Scope::Tenant(name.into()));
    let fsms = FSMS.map(|name| Scope::Fsm(name.into()));
    let all = [Scope::Cluster].into_iter().chain(tenants).chain(fsms);
    all.collect()
}

/// Returns whether a token grants `role` in a scope, according to the manual.
fn may(token: &AccessToken, role: Role, place: &Scope) -> bool {
    let there = match (&token.scope, place) {
        (Scope::Cluster, _) => true,
        (Scope::Tenant(own), Scope::Tenant(name)) => own == name,
        (Scope::Tenant(own), Scope::Fsm(name)) => own == tenant(name),
        (Scope::Fsm(own), Scope::Fsm(name)) => own == name,
        _ => false,
    };
    there && token.role as u8 >= role as u8
}

fn is_lasting_admin(token: &AccessToken) -> bool {
    token.role == Role::Admin && token.scope == Scope::Cluster && token.expires.is_none()
}

fn rule(holds: bool, broken: &str) -> Check {
    match holds {
        true => Ok(()),
        false => violated(NAME, broken),
    }
}

impl Access {
    /// Checks the effect of a command that the directory accepted at the given time.
    pub fn applied(
        &mut self,
        time: u64,
        command: &C,
        before: &DirectoryState,
        after: &DirectoryState,
    ) -> Check {
        // Only a cluster that never had a token may have none.
        if !(before.access.is_empty() && after.access.is_empty()) {
            look_around(after)?;
        }
        self.look_back(time, command, before, after)
    }

    /// Checks the postconditions of an accepted command.
    fn look_back(
        &mut self,
        time: u64,
        command: &C,
        before: &DirectoryState,
        after: &DirectoryState,
    ) -> Check {
        match command {
            C::CreateAccess { digest, by, .. } if !before.access.contains_key(digest) => {
                look_at_token(time, (before, after), *digest, *by)
            }
            C::RevokeAccess { digest } => {
                let mut left = after.access.iter();
                let gone = left.all(|(id, token)| id != digest && token.parent != Some(*digest));
                rule(gone, "a token that was made with a revoked one is good")
            }
            C::RemoveTenant { name } => {
                let place = Scope::Tenant(name.clone());
                let is_its = |token: &AccessToken| {
                    token.scope == place
                        || matches!(&token.scope, Scope::Fsm(fsm) if tenant(fsm) == *name)
                };
                self.trusted.remove(name);
                let fsms = after.fsms.keys();
                let has_none = fsms.clone().all(|fsm| tenant(fsm) != *name);
                rule(has_none, "a tenant is gone that has an fsm")?;
                let tokens = after.access.values().any(is_its);
                rule(!tokens, "a token is good for a tenant that is gone")
            }
            C::CreateFsm(new) | C::CreateFsmAbove { fsm: new, .. }
                if !before.fsms.contains_key(&new.name) =>
            {
                let owner = tenant(&new.name);
                let exists = owner == "default" || after.tenants.contains_key(owner);
                rule(exists, "an fsm belongs to nobody")?;
                look_at_quotas(after, owner)?;
                self.look_at_plugin(owner, new.plugin)
            }
            C::PlanUpgrade { group, plugin } => {
                let fsm = after.fsm_of(*group).map(|(name, _)| name.to_owned());
                fsm.map_or(Ok(()), |fsm| self.look_at_plugin(tenant(&fsm), *plugin))
            }
            C::RegisterPlugin { digest, .. } => {
                self.owners.insert(*digest, None);
                Ok(())
            }
            C::UploadPlugin { digest, tenant, .. } => {
                let owners = self.owners.entry(*digest);
                if let Some(owners) = owners.or_insert_with(|| Some(BTreeSet::new())) {
                    owners.insert(tenant.clone());
                }
                Ok(())
            }
            C::SignPlugin { plugin, signer } => {
                self.signed.insert((*plugin, *signer));
                Ok(())
            }
            C::SetSigners { tenant, signers } => {
                self.trusted.insert(tenant.clone(), signers.clone());
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn look_at_plugin(&self, owner: &str, plugin: Digest) -> Check {
        let owners = self.owners.get(&plugin).cloned().unwrap_or_default();
        let its = owners.is_none_or(|owners| owners.contains(owner));
        rule(its, "a tenant runs the plugin of another one")?;
        let trusted = self
            .trusted
            .get(owner)
            .filter(|trusted| !trusted.is_empty());
        let signed = |signer: &Signer| self.signed.contains(&(plugin, *signer));
        let holds = trusted.is_none_or(|trusted| trusted.iter().any(signed));
        rule(holds, "a tenant runs what nobody has signed whom it trusts")
    }
}

/// Checks the conditions that must hold in every directory state.
fn look_around(after: &DirectoryState) -> Check {
    let tokens = after.access.values();
    rule(
        tokens.clone().any(is_lasting_admin),
        "nobody can make tokens any more",
    )?;
    for token in tokens {
        for role in ROLES {
            let wrong = |place: &Scope| token.allows(role, place) != may(token, role, place);
            let wrong = places().into_iter().find(wrong);
            rule(wrong.is_none(), "a token is good for something else")?;
        }
    }
    Ok(())
}

fn look_at_token(
    time: u64,
    (before, after): (&DirectoryState, &DirectoryState),
    new: Digest,
    by: Digest,
) -> Check {
    let (token, maker) = (&after.access[&new], before.access.get(&by));
    let good = maker.filter(|token| token.expires.is_none_or(|end| end > time));
    let Some(maker) = good.filter(|maker| maker.parent.is_none()) else {
        return rule(false, "a token was made with one that makes none");
    };
    let more = places().into_iter().any(|place| {
        let gains = |role: &Role| may(token, *role, &place) && !may(maker, *role, &place);
        ROLES.iter().any(gains)
    });
    let longer = maker
        .expires
        .is_some_and(|end| token.expires.is_none_or(|own| own > end));
    rule(!more && !longer, "a token may do more than its maker's")?;
    if may(maker, Role::Admin, &Scope::Cluster) {
        return Ok(());
    }
    let name = format!("{}/", maker.principal);
    let is_named = token.principal.starts_with(&name);
    rule(is_named, "somebody passes for somebody else")?;
    let made = after.access.values();
    let made = made.filter(|token| token.parent == Some(by)).count();
    rule(made <= MOST_MADE, "somebody makes tokens without end")
}

fn look_at_quotas(after: &DirectoryState, owner: &str) -> Check {
    let quotas = after.tenants.get(owner).cloned().unwrap_or_default();
    let its = after.fsms.iter().filter(|(name, _)| tenant(name) == owner);
    let (fsms, memory) = its.fold((0, 0_u64), |(fsms, memory), (_, fsm)| {
        (fsms + 1, memory.saturating_add(fsm.limits.memory_bytes))
    });
    let within = |quota, used| quotas.get(&quota).is_none_or(|most| used <= *most);
    let holds = within(Quota::Fsms, fsms) && within(Quota::MemoryBytes, memory);
    rule(holds, "a tenant has more than it may have")
}
