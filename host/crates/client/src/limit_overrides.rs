//! The limits of a new fsm as a struct, for programs that were written against the first release.

#![allow(deprecated, reason = "this module defines the deprecated type")]

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

macro_rules! overrides {
    ($($(#[doc = $doc:literal])+ $name:ident,)+) => {
        /// Overrides for an fsm's default limits. Convert with `.into()` to get
        /// [`CreateFsm::limits`](crate::CreateFsm::limits).
        #[deprecated(since = "0.2.0", note = "`CreateFsm::limits` is now a map; convert with `.into()`")]
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
        #[serde(deny_unknown_fields, default)]
        pub struct LimitOverrides {
            $(
                $(#[doc = $doc])+
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $name: Option<u64>,
            )+
        }

        impl From<LimitOverrides> for BTreeMap<String, u64> {
            fn from(limits: LimitOverrides) -> Self {
                let all = [$((stringify!($name), limits.$name)),+].into_iter();
                all.filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
            }
        }
    };
}

overrides! {
    /// The maximum size of linear memory.
    memory_bytes,
    /// The maximum total number of elements in WebAssembly tables.
    table_elements,
    /// Fuel for one command.
    command_fuel,
    /// Fuel for one query.
    query_fuel,
    /// Fuel for instantiation, `init` and `describe`.
    start_fuel,
    /// Fuel for `snapshot` and `restore` per MiB of memory.
    state_fuel_per_mib,
    /// Bytes in one command.
    command_bytes,
    /// Bytes of reply to one command or query.
    reply_bytes,
    /// Bytes of reply to one batch of commands.
    group_reply_bytes,
    /// Bytes of one snapshot's state.
    snapshot_bytes,
    /// Bytes of log output per call.
    log_bytes,
}

impl LimitOverrides {
    /// Returns empty overrides, either as this struct or as a map, so that `limits: LimitOverrides::default()` compiles
    /// in a [`CreateFsm`](crate::CreateFsm).
    ///
    /// If the type cannot be inferred, annotate it: `let mut limits: LimitOverrides = LimitOverrides::default();`.
    #[allow(
        clippy::should_implement_trait,
        reason = "`Default` is also implemented, but cannot return a map"
    )]
    pub fn default<T: From<Self>>() -> T {
        <Self as Default>::default().into()
    }
}
