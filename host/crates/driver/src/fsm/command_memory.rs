//! Measures a command's memory use on a fork, without writing to the log.
//!
//! A *fork* is a copy-on-write instance created from a memory image.

use coracle_contract::{Limits, Origin, write_commands};
use coracle_proto::GroupId;

use super::options::WorkerContext;
use super::round_trip::trip::fork;
use super::shared::Published;
use super::verdict::Call;

/// Returns an imaged fsm's memory size after a command under `limits`, or `None` if the command still fails.
///
/// `now` is in nanoseconds since the Unix epoch. The thread's stack must be large enough for guest calls.
pub fn memory_for_command(
    context: &WorkerContext,
    (group, published): (GroupId, &Published),
    (now, limits): (u64, &Limits),
    (command, caller): (&[u8], Option<&[u8]>),
) -> Option<u64> {
    let mut target = published.target_for_fork();
    let base = target.base.clone()?;
    let mut fork = fork(context, group, &base, &mut target).ok()?;
    fork.set_limits(limits);
    fork.set_silent(true);
    let mut environment = fork.environment(now);
    environment.index += 1;
    let mut frame = Vec::new();
    write_commands(&mut frame, std::iter::once(command));
    let call = Call {
        frame: frame.into(),
        origin: Origin::of_clients(0, [caller]),
        draws: None,
    };
    fork.call_methods(&environment, &call).ok()?;
    Some(fork.memory_bytes())
}
