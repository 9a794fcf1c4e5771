//! Plugin signatures, and the signers that each tenant trusts.

use std::fmt;

use coracle_contract::Digest;
use serde::{Deserialize, Serialize};

use super::refusal::Refusal;
use super::state::DirectoryState;
use super::tenant::tenant_of;

/// The maximum number of trusted signers per tenant, and of signatures per plugin.
pub const MAX_SIGNERS: usize = 64;

/// A public ed25519 key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Signer(pub [u8; 32]);

impl fmt::Display for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl DirectoryState {
    /// Checks that the plugin has a signature that the fsm's tenant trusts, if the tenant requires one.
    pub fn check_signed(&self, fsm: &str, plugin: Digest) -> Result<(), Refusal> {
        let tenant = tenant_of(fsm);
        let Some(trusted) = self.signers.get(tenant) else {
            return Ok(());
        };
        let signatures = self.signatures.get(&plugin);
        match signatures.is_some_and(|signers| !signers.is_disjoint(trusted)) {
            true => Ok(()),
            false => Err(Refusal::Unsigned {
                plugin,
                tenant: tenant.to_owned(),
            }),
        }
    }

    /// Returns the signers of a plugin.
    pub fn signers_of(&self, plugin: &Digest) -> impl Iterator<Item = &Signer> {
        self.signatures.get(plugin).into_iter().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{PLUGIN, create, register};
    use super::super::{DEFAULT_TENANT, DirectoryCommand as C};
    use super::*;

    const ALICE: Signer = Signer([1; 32]);
    const BOB: Signer = Signer([2; 32]);

    fn trusts(signers: &[Signer]) -> C {
        C::SetSigners {
            tenant: DEFAULT_TENANT.into(),
            signers: signers.iter().copied().collect(),
        }
    }

    fn sign(signer: Signer) -> C {
        C::SignPlugin {
            plugin: PLUGIN,
            signer,
        }
    }

    fn unsigned() -> Result<Vec<u8>, Refusal> {
        Err(Refusal::Unsigned {
            plugin: PLUGIN,
            tenant: DEFAULT_TENANT.into(),
        })
    }

    #[test]
    fn a_tenant_runs_only_what_somebody_has_signed_whom_it_trusts() {
        let mut state = DirectoryState::default();
        let mut index = 0;
        let mut apply = |command| {
            index += 1;
            state.apply(index, 0, command)
        };
        apply(register(PLUGIN)).expect("is registered");
        apply(create("before")).expect("nobody is asked for a signature");
        apply(trusts(&[ALICE])).expect("is set");
        assert_eq!(apply(create("kv")), unsigned());
        apply(sign(BOB)).expect("is noted");
        assert_eq!(apply(create("kv")), unsigned());
        apply(sign(ALICE)).expect("is noted");
        apply(create("kv")).expect("alice has signed it");
        apply(trusts(&[BOB])).expect("is set");
        apply(create("kv2")).expect("bob as well");
        apply(trusts(&[Signer([3; 32])])).expect("is set");
        let group = coracle_proto::GroupId(2);
        let plugin = PLUGIN;
        assert_eq!(apply(C::PlanUpgrade { group, plugin }), unsigned());
        apply(trusts(&[])).expect("is set");
        apply(create("kv3")).expect("everything goes again");
    }

    #[test]
    fn signers_whom_nobody_trusts_keep_out_no_others() {
        let mut state = DirectoryState::default();
        let mut apply = |command| state.apply(1, 0, command);
        apply(register(PLUGIN)).expect("is registered");
        for number in 0..MAX_SIGNERS as u8 {
            apply(sign(Signer([100 + number; 32]))).expect("there is room");
        }
        assert_eq!(apply(sign(ALICE)), Err(Refusal::TooManySigners));
        apply(trusts(&[ALICE])).expect("is set");
        apply(sign(ALICE)).expect("there is room");
        apply(create("kv")).expect("alice has signed it");
    }

    #[test]
    fn a_signature_for_what_is_not_there_is_refused() {
        let mut state = DirectoryState::default();
        let refused = state.apply(1, 0, sign(ALICE));
        assert_eq!(refused, Err(Refusal::UnknownPlugin { plugin: PLUGIN }));
        let many = (0..=MAX_SIGNERS as u8).map(|number| Signer([number; 32]));
        let refused = state.apply(2, 0, trusts(&many.collect::<Vec<_>>()));
        assert_eq!(refused, Err(Refusal::TooManySigners));
    }
}
