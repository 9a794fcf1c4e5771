//! The built-in default limits of new fsms.

use coracle_contract::Limits;

/// Returns the built-in limits of a new fsm. They let a machine fill its memory: a command that grows a table or
/// triggers garbage collection uses fuel in proportion to the whole state.
///
/// [`Limits::default`] keeps the values of release 0.2.0, because stored limits and tenant quotas depend on them.
pub fn new_fsm_limits() -> Limits {
    Limits {
        // JavaScript needs 16 fuel per byte of memory to collect a long chain of objects.
        command_fuel: 4_000_000_000,
        query_fuel: 5_000_000_000,
        // JavaScript needs 7,000 fuel per byte for a state of small objects, and more to migrate it.
        state_fuel_per_mib: 20_000_000_000,
        // A full state may have a timer for each of its small records.
        timer_bytes: 512 << 20,
        ..Limits::default()
    }
}
