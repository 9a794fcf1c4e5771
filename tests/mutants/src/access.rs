//! Tests access control with a scripted sequence of commands and with random commands.

use coracle_contract::{Digest, Limits};
use coracle_driver::directory::{
    AccessToken, DirectoryCommand as C, DirectoryState, NewFsm, Plugin, Quota, Quotas, Role, Scope,
    Signer,
};
use coracle_proto::{GroupId, NodeId};
use coracle_sim::invariants::access::{Access, FSMS, TENANTS, places};

use crate::scenario::Outcome;

/// Commands of one seed.
const COMMANDS: usize = 400;

const ROLES: [Role; 4] = [Role::Read, Role::Write, Role::Deploy, Role::Admin];

/// The first token, and others.
const FIRST: u8 = 1;

/// Memory of each fsm.
const MEMORY: u64 = 100;

/// A cluster directory with its invariant checker.
struct Judged {
    state: DirectoryState,
    judge: Access,
    index: u64,
    time: u64,
}

impl Judged {
    fn new() -> Self {
        let mut judged = Self {
            state: DirectoryState::default(),
            judge: Access::default(),
            index: 0,
            time: 0,
        };
        let token = Digest([FIRST; 32]);
        let founded = judged.state.apply(1, 0, C::FoundAccess { token });
        founded.expect("a cluster has a first token");
        judged
    }

    /// Applies a command and checks its effects.
    fn apply(&mut self, command: C) -> Outcome {
        self.index += 10;
        let before = self.state.clone();
        let taken = self.state.apply(self.index, self.time, command.clone());
        if taken.is_err() {
            return Ok(());
        }
        let judged = self
            .judge
            .applied(self.time, &command, &before, &self.state);
        judged.map_err(|violation| violation.to_string())
    }
}

fn token(principal: &str, role: Role, scope: Scope, expires: Option<u64>) -> AccessToken {
    AccessToken {
        principal: principal.into(),
        role,
        scope,
        expires,
        parent: None,
    }
}

fn create(number: u8, by: u8, token: AccessToken) -> C {
    C::CreateAccess {
        digest: Digest([number; 32]),
        by: Digest([by; 32]),
        token,
    }
}

pub(crate) fn fsm(name: &str, plugin: u8) -> C {
    C::CreateFsm(NewFsm {
        name: name.into(),
        plugin: Digest([plugin; 32]),
        config: Vec::new(),
        limits: Limits {
            memory_bytes: MEMORY,
            ..Limits::default()
        },
        nodes: vec![NodeId(1)],
    })
}

pub(crate) fn upload(plugin: u8, tenant: Option<&str>) -> C {
    let digest = Digest([plugin; 32]);
    let plugin = Plugin {
        name: "kv".into(),
        version: "1".into(),
        bytes: 1,
    };
    match tenant.map(str::to_owned) {
        None => C::RegisterPlugin { digest, plugin },
        Some(tenant) => C::UploadPlugin {
            digest,
            plugin,
            tenant,
        },
    }
}

pub(crate) fn quotas(name: &str, quotas: &[(Quota, u64)]) -> C {
    C::SetTenant {
        name: name.into(),
        quotas: quotas.iter().copied().collect::<Quotas>(),
    }
}

fn trust(name: &str, signers: &[u8]) -> C {
    C::SetSigners {
        tenant: name.into(),
        signers: signers.iter().map(|key| Signer([*key; 32])).collect(),
    }
}

/// Creates two tenants with tokens, and attempts everything that they must be denied.
pub(crate) fn story() -> Outcome {
    let mut judged = Judged::new();
    let shop = || Scope::Tenant("shop".into());
    let orders = || Scope::Fsm("shop/a".into());
    let mut steps = vec![
        quotas("shop", &[(Quota::Fsms, 2), (Quota::MemoryBytes, 1000)]),
        quotas("bank", &[(Quota::MemoryBytes, MEMORY)]),
        // Token 2 deploys for the shop until 50. It makes 3, which makes no other.
        create(2, FIRST, token("shop", Role::Deploy, shop(), Some(50))),
        create(3, 2, token("till", Role::Write, orders(), Some(50))),
        create(4, 3, token("till", Role::Write, orders(), Some(50))),
        create(5, 2, token("more", Role::Admin, shop(), Some(50))),
        create(6, 2, token("far", Role::Read, Scope::Cluster, Some(50))),
        create(7, 2, token("long", Role::Read, shop(), Some(51))),
        create(8, 2, token("ever", Role::Read, shop(), None)),
        upload(10, Some("shop")),
        upload(11, None),
        fsm("shop/a", 10),
        fsm("shop/b", 11),
        fsm("shop/c", 11),
        fsm("bank/a", 10),
        fsm("bank/a", 11),
        fsm("bank/b", 11),
        // The fsm of the bank is the tenth command after another nine.
        C::PlanUpgrade {
            group: GroupId(160),
            plugin: Digest([10; 32]),
        },
        C::RemoveTenant {
            name: "shop".into(),
        },
        trust("bank", &[1]),
        C::SignPlugin {
            plugin: Digest([11; 32]),
            signer: Signer([2; 32]),
        },
        C::PlanUpgrade {
            group: GroupId(160),
            plugin: Digest([11; 32]),
        },
        quotas("bank", &[]),
        fsm("bank/c", 11),
    ];
    steps.extend((100..200).map(|number| {
        let made = token("many", Role::Read, shop(), Some(50));
        create(number, 2, made)
    }));
    for step in steps {
        judged.apply(step)?;
    }
    judged.time = 50;
    judged.apply(create(9, 2, token("late", Role::Read, shop(), Some(50))))?;
    judged.time = 0;
    for number in [2, FIRST] {
        let digest = Digest([number; 32]);
        judged.apply(C::RevokeAccess { digest })?;
    }
    judged.apply(create(
        12,
        FIRST,
        token("bank", Role::Read, Scope::Tenant("empty".into()), None),
    ))?;
    judged.apply(quotas("empty", &[]))?;
    judged.apply(C::RemoveTenant {
        name: "empty".into(),
    })
}

/// Random commands by random callers.
pub(crate) fn run(seed: u64) -> Outcome {
    let mut judged = Judged::new();
    let mut random = Random(seed);
    for _ in 0..COMMANDS {
        judged.time += random.below(3);
        let command = random.command(&judged.state, judged.time);
        judged.apply(command)?;
    }
    Ok(())
}

/// SplitMix64 (Steele, Lea, Flood 2014).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let z = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (z ^ (z >> 31)) % end
    }

    fn one<T: Clone>(&mut self, of: &[T]) -> T {
        of[self.below(of.len() as u64) as usize].clone()
    }

    /// Returns a number from a small range, so that commands often refer to the same objects.
    fn number(&mut self) -> u8 {
        self.below(12) as u8 + FIRST
    }

    /// Picks the group of an existing fsm, if there is one.
    fn group(&mut self, state: &DirectoryState) -> GroupId {
        let groups: Vec<GroupId> = state.fsms.values().map(|fsm| fsm.group).collect();
        match groups.is_empty() {
            true => GroupId(1),
            false => self.one(&groups),
        }
    }

    fn command(&mut self, state: &DirectoryState, time: u64) -> C {
        let (name, plugin) = (self.one(&TENANTS), self.below(3) as u8);
        let digest = Digest([plugin; 32]);
        match self.below(16) {
            0..=4 => {
                let ends = self.below(2) == 0;
                let expires = ends.then(|| self.below(time + 200));
                let (role, scope) = (self.one(&ROLES), self.one(&places()));
                let made = token("x", role, scope, expires);
                create(self.number(), self.number(), made)
            }
            5 => C::RevokeAccess {
                digest: Digest([self.number(); 32]),
            },
            6 => quotas(name, &[(Quota::Fsms, self.below(3))]),
            7 => quotas(name, &[(Quota::MemoryBytes, self.below(300))]),
            8 => C::RemoveTenant { name: name.into() },
            9 => upload(plugin, [None, Some(name)][self.below(2) as usize]),
            10 => trust(name, &[1, 2][..self.below(3) as usize]),
            11 => C::SignPlugin {
                plugin: digest,
                signer: Signer([self.below(3) as u8 + 1; 32]),
            },
            12 => C::PlanUpgrade {
                group: self.group(state),
                plugin: digest,
            },
            13 => C::RetireFsm {
                name: self.one(&FSMS).into(),
            },
            14 => C::DropFsm {
                group: self.group(state),
            },
            _ => fsm(self.one(&FSMS), plugin),
        }
    }
}
