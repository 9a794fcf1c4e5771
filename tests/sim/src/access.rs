//! Generates directory commands for access control: tokens, tenants, quotas and signatures.

use std::collections::BTreeSet;

use coracle_contract::Digest;
use coracle_driver::directory::{
    AccessToken, AuditedOperation, DirectoryCommand, Quota, Role, Scope, Signer,
};

use crate::invariants::access::{TENANTS, places};
use crate::random::Random;

/// The number of distinct tokens. It is small so that commands often refer to the same token.
const TOKENS: u64 = 8;

/// Returns the command that creates the cluster's first token. Repeating the command has no effect.
pub(crate) fn founded() -> DirectoryCommand {
    let token = Digest([1; 32]);
    DirectoryCommand::FoundAccess { token }
}

/// Derives an access control command from a random number.
pub(crate) fn command(number: u64, now: u64) -> DirectoryCommand {
    use DirectoryCommand as C;
    let random = &mut Random::new(number);
    let digest = |random: &mut Random| Digest([random.between(1, TOKENS) as u8; 32]);
    let signer = |random: &mut Random| Signer([random.below(3) as u8; 32]);
    let name = random.pick(&TENANTS).to_string();
    match random.below(12) {
        0..=3 => C::CreateAccess {
            digest: digest(random),
            by: digest(random),
            token: AccessToken {
                principal: "x".into(),
                role: *random.pick(&[Role::Read, Role::Write, Role::Deploy, Role::Admin]),
                scope: random.pick(&places()).clone(),
                expires: random.chance(500).then(|| now + random.below(now)),
                parent: None,
            },
        },
        4 => C::RevokeAccess {
            digest: digest(random),
        },
        5..=7 => C::SetTenant {
            name,
            quotas: [(Quota::Fsms, random.below(3))].into(),
        },
        8 => C::RemoveTenant { name },
        9 => C::SetSigners {
            tenant: name,
            signers: (0..random.below(2))
                .map(|_| signer(random))
                .collect::<BTreeSet<_>>(),
        },
        10 => C::SignPlugin {
            plugin: crate::spec().plugin,
            signer: signer(random),
        },
        _ => C::BeginDeed {
            id: random.next(),
            deed: AuditedOperation {
                token: random.next(),
                principal: "x".into(),
                from: "127.0.0.1:1".into(),
                operation: "setTenant".into(),
                place: Scope::Tenant(name),
                target: "/v1/tenants".into(),
                outcome: None,
            },
        },
    }
}
