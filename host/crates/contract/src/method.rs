//! The origins and results of calls into a machine with methods (docs/reference/contract.md).
//!
//! ```text
//! returns:  m u32 | m x (status u8 | bytes | if the status is 0: k u32 | k x effect)
//! status:   0 ok, 1 refused, 2 not yet, 3 bad call; plus 128 if the memory must be put back
//! effect:   0 u8 | topic bytes | data bytes      an event
//!           1 u8 | due u64 | command bytes       cancels the equal timers, and adds one
//!           2 u8 | command bytes                 cancels the equal timers
//!           3 u8 | link bytes | command bytes | when u8 | unless that is 0: callback bytes      a message
//!           4 u8 | due u64 | command bytes       adds a timer
//! bytes:    len u32 | so many bytes              little-endian, unpadded
//! ```
//!
//! A value that is *part of the semantics* affects replicated results, so it must be the same on all nodes and in all
//! releases.

use bytes::Bytes;

use crate::frame::{Reader, check_reply_size};
use crate::{Callback, FrameError, Limits, Message, Reply};

/// The maximum length of a topic. Part of the semantics.
pub const MAX_TOPIC_BYTES: usize = 256;

const UNDO: u8 = 128;

/// The kind of [`Effect::Add`].
const ADD: u8 = 4;

/// Where the commands of one call come from.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Origin {
    /// The call's random stream within its entry. A replayed call uses the same stream.
    pub stream: u32,
    /// A timer's due time, or `None` for clients' commands.
    pub due: Option<u64>,
    /// The callers, run-length encoded as the end position of each caller's commands.
    clients: Vec<(usize, Option<Vec<u8>>)>,
}

impl Origin {
    /// Creates the origin of clients' commands, given each command's caller in order.
    pub fn of_clients<'a>(
        stream: u32,
        callers: impl IntoIterator<Item = Option<&'a [u8]>>,
    ) -> Self {
        let mut clients: Vec<(usize, Option<Vec<u8>>)> = Vec::new();
        for (position, client) in callers.into_iter().enumerate() {
            match clients.last_mut() {
                Some((end, last)) if last.as_deref() == client => *end += 1,
                _ => clients.push((position + 1, client.map(<[u8]>::to_vec))),
            }
        }
        Self {
            stream,
            due: None,
            clients,
        }
    }

    /// Creates the origin of a timer call.
    pub fn of_timer(stream: u32, due: u64) -> Self {
        Self {
            stream,
            due: Some(due),
            clients: Vec::new(),
        }
    }

    /// Returns the caller of the command at `position`.
    pub fn client(&self, position: usize) -> Option<&[u8]> {
        let at = self.clients.partition_point(|(end, _)| *end <= position);
        self.clients.get(at)?.1.as_deref()
    }
}

/// The result of one command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Returned {
    pub ending: Ending,
    /// Whether the command did not succeed but may have changed the state. The results after such a command are void.
    pub needs_undo: bool,
    /// The effects, which are empty unless the command succeeded.
    pub effects: Vec<Effect>,
}

impl Returned {
    /// Converts the reply of a machine without methods. See
    /// [`Machine::undoes_refusals`](crate::Machine::undoes_refusals).
    pub fn of_reply(reply: Reply, undoes_refusals: bool) -> Self {
        let (ending, needs_undo) = match reply {
            Reply::Ok(bytes) => (Ending::Ok(bytes), false),
            Reply::Refused(bytes) => (Ending::Refused(bytes), undoes_refusals),
        };
        Self {
            ending,
            needs_undo,
            effects: Vec::new(),
        }
    }
}

/// How a method has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ending {
    /// The method succeeded with this result.
    Ok(Bytes),
    /// The method refused with this reason.
    Refused(Bytes),
    /// The call may succeed after an event on this topic.
    NotYet(Bytes),
    /// The method does not exist, or the arguments are invalid. Contains the machine's error message.
    BadCall(Bytes),
}

impl Ending {
    /// Decodes a query's error from a machine with methods. `query` has no status, so a prefix encodes it. The prefixes
    /// are readable text because earlier releases show them as part of a refusal.
    pub fn of_query(bytes: Bytes) -> Self {
        let after_prefix = |mark: &[u8]| bytes.starts_with(mark).then(|| bytes.slice(mark.len()..));
        match (
            after_prefix(b"\x02not yet: "),
            after_prefix(b"\x03bad call: "),
        ) {
            (Some(topic), _) if is_topic(&topic) => Self::NotYet(topic),
            (_, Some(words)) => Self::BadCall(words),
            _ => Self::Refused(bytes),
        }
    }
}

/// A side effect of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Emits an event to the topic's watchers.
    Emit { topic: Bytes, data: Bytes },
    /// Sets a timer for `due`, in nanoseconds since the Unix epoch, in place of all equal timers.
    Set { due: u64, command: Bytes },
    /// Removes all timers that equal this command.
    Cancel { command: Bytes },
    /// Sends a call on a link.
    Send(Message),
    /// Sets a timer and keeps the equal timers. The host turns it into a [`Set`](Self::Set) with an unused
    /// [name](crate::timer_names) before it records the effect.
    Add { due: u64, command: Bytes },
}

impl Effect {
    /// Returns the size of the effect's data in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Emit { topic, data } => topic.len() + data.len(),
            Self::Set { command, .. } | Self::Add { command, .. } | Self::Cancel { command } => {
                command.len()
            }
            Self::Send(message) => message.size(),
        }
    }
}

/// Returns the method name of a command or query, which is the text before the first space.
pub fn method_of(command: &[u8]) -> &[u8] {
    command
        .split(|byte| *byte == b' ')
        .next()
        .unwrap_or(command)
}

/// Whether these bytes may be a topic.
pub fn is_topic(bytes: &[u8]) -> bool {
    (1..=MAX_TOPIC_BYTES).contains(&bytes.len())
        && !bytes.iter().any(u8::is_ascii_control)
        && str::from_utf8(bytes).is_ok()
}

/// Decodes the answer to a frame of `commands` and checks it against `limits`. There is one outcome per command, up to
/// the first that must be undone. The outcomes share the frame's memory.
///
/// # Errors
/// Fails if the guest violated the contract, which makes the call a bad result.
pub fn read_returns(
    frame: &Bytes,
    commands: usize,
    limits: &Limits,
) -> Result<Vec<Returned>, FrameError> {
    let mut reader = Reader::new(frame);
    let outcomes = reader.u32()?;
    let count_mismatch = FrameError::Count { outcomes, commands };
    let mut all: Vec<Returned> = Vec::with_capacity(commands);
    for ordinal in 0..outcomes as usize {
        if ordinal == commands || all.last().is_some_and(|returned| returned.needs_undo) {
            return Err(count_mismatch);
        }
        all.push(read_outcome(frame, &mut reader, ordinal, limits)?);
    }
    if all.len() < commands && !all.last().is_some_and(|returned| returned.needs_undo) {
        return Err(count_mismatch);
    }
    reader.end()?;
    Ok(all)
}

/// Like [`read_returns`], for a plugin that does not import `version5`. Earlier releases also run such a plugin, and
/// they do not know [`Effect::Add`].
///
/// # Errors
/// Fails if the guest violated the contract, which makes the call a bad result.
pub fn read_returns_before_version5(
    frame: &Bytes,
    commands: usize,
    limits: &Limits,
) -> Result<Vec<Returned>, FrameError> {
    let all = read_returns(frame, commands, limits)?;
    let is_add = |effect: &Effect| matches!(effect, Effect::Add { .. });
    match all.iter().position(|one| one.effects.iter().any(is_add)) {
        Some(ordinal) => Err(FrameError::Effect { ordinal, kind: ADD }),
        None => Ok(all),
    }
}

fn read_outcome(
    frame: &Bytes,
    reader: &mut Reader<'_>,
    ordinal: usize,
    limits: &Limits,
) -> Result<Returned, FrameError> {
    let [status] = reader.array()?;
    let bytes = frame.slice_ref(reader.bytes()?);
    check_reply_size(bytes.len() as u64, limits.reply_bytes)?;
    let (ending, effects) = match (status, status & !UNDO) {
        (0, _) => (
            Ending::Ok(bytes),
            read_effects(frame, reader, ordinal, limits)?,
        ),
        (_, 1) => (Ending::Refused(bytes), Vec::new()),
        (_, 2) if is_topic(&bytes) => (Ending::NotYet(bytes), Vec::new()),
        (_, 2) => return Err(FrameError::Topic { ordinal }),
        (_, 3) => (Ending::BadCall(bytes), Vec::new()),
        _ => return Err(FrameError::Status { ordinal, status }),
    };
    Ok(Returned {
        ending,
        needs_undo: status & UNDO != 0,
        effects,
    })
}

/// The bytes charged per effect in addition to its data, which bounds the memory of many small effects.
const EFFECT_OVERHEAD: u64 = 32;

fn read_effects(
    frame: &Bytes,
    reader: &mut Reader<'_>,
    ordinal: usize,
    limits: &Limits,
) -> Result<Vec<Effect>, FrameError> {
    let (mut effects, mut total) = (Vec::new(), 0);
    let mut read_counted = |reader: &mut Reader<'_>, overhead| {
        let bytes = reader.bytes()?;
        total += bytes.len() as u64 + overhead;
        check_reply_size(total, limits.reply_bytes).map(|()| frame.slice_ref(bytes))
    };
    for _ in 0..reader.u32()? {
        effects.push(match reader.array()? {
            [0] => {
                let topic = read_counted(reader, EFFECT_OVERHEAD)?;
                if !is_topic(&topic) {
                    return Err(FrameError::Topic { ordinal });
                }
                let data = read_counted(reader, 0)?;
                Effect::Emit { topic, data }
            }
            [1] => Effect::Set {
                // A guest distinguishes timers from clients' commands by a non-zero due time.
                due: u64::from_le_bytes(reader.array()?).max(1),
                command: read_counted(reader, EFFECT_OVERHEAD)?,
            },
            [2] => Effect::Cancel {
                command: read_counted(reader, EFFECT_OVERHEAD)?,
            },
            [3] => Effect::Send(Message {
                link: read_counted(reader, EFFECT_OVERHEAD)?,
                command: read_counted(reader, 0)?,
                callback: match reader.array()? {
                    [0] => None,
                    [when @ (1 | 2)] => Some(Callback {
                        command: read_counted(reader, 0)?.to_vec(),
                        takes_success: when == 2,
                    }),
                    _ => return Err(FrameError::Effect { ordinal, kind: 3 }),
                },
            }),
            [ADD] => Effect::Add {
                due: u64::from_le_bytes(reader.array()?).max(1),
                command: read_counted(reader, EFFECT_OVERHEAD)?,
            },
            [kind] => return Err(FrameError::Effect { ordinal, kind }),
        });
    }
    Ok(effects)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(of: &[u8]) -> Vec<u8> {
        [&(of.len() as u32).to_le_bytes(), of].concat()
    }

    fn counted(parts: &[Vec<u8>]) -> Vec<u8> {
        [(parts.len() as u32).to_le_bytes().to_vec(), parts.concat()].concat()
    }

    fn ok(effects: &[Vec<u8>]) -> Vec<u8> {
        [vec![0], bytes(b"7"), counted(effects)].concat()
    }

    fn other(status: u8, text: &[u8]) -> Vec<u8> {
        [vec![status], bytes(text)].concat()
    }

    fn emit(topic: &[u8], data: &[u8]) -> Vec<u8> {
        [vec![0], bytes(topic), bytes(data)].concat()
    }

    fn read(outcomes: &[Vec<u8>], commands: usize) -> Result<Vec<Returned>, FrameError> {
        read_returns(&counted(outcomes).into(), commands, &Limits::default())
    }

    #[test]
    fn effects_come_in_their_order() {
        let set = [vec![1], 0u64.to_le_bytes().to_vec(), bytes(b"tick")].concat();
        let cancel = [vec![2], bytes(b"tock")].concat();
        let read = read(&[ok(&[emit(b"a", b"1"), set, cancel])], 1).expect("sound");
        let text = |text: &'static str| Bytes::from(text);
        let (topic, data, command) = (text("a"), text("1"), text("tick"));
        let wanted = [
            Effect::Emit { topic, data },
            Effect::Set { due: 1, command },
            Effect::Cancel {
                command: text("tock"),
            },
        ];
        assert_eq!(read[0].effects, wanted);
    }

    #[test]
    fn only_a_plugin_of_version_5_adds_timers() {
        let add = [vec![4], 7u64.to_le_bytes().to_vec(), bytes(b"tick")].concat();
        let frame = counted(&[ok(&[add])]).into();
        let read = read_returns(&frame, 1, &Limits::default()).expect("sound");
        let command = "tick".into();
        assert_eq!(read[0].effects, [Effect::Add { due: 7, command }]);
        let (ordinal, kind) = (0, 4);
        let read = read_returns_before_version5(&frame, 1, &Limits::default());
        assert_eq!(read, Err(FrameError::Effect { ordinal, kind }));
    }

    #[test]
    fn a_call_ends_early_exactly_at_what_must_be_undone() {
        let undone = read(&[ok(&[]), other(129, b"no")], 5).expect("sound");
        assert_eq!((undone.len(), undone[1].needs_undo), (2, true));
        for (outcomes, commands) in [
            (vec![ok(&[]), other(1, b"no")], 5),
            (vec![other(129, b"no"), ok(&[])], 2),
            (vec![ok(&[]), ok(&[])], 1),
            (vec![], 1),
        ] {
            let read = read(&outcomes, commands);
            assert!(matches!(read, Err(FrameError::Count { .. })), "{read:?}");
        }
        let status = read(&[other(128, b"")], 1);
        assert!(matches!(status, Err(FrameError::Status { .. })));
    }

    #[test]
    fn a_topic_is_short_printable_text() {
        for topic in [&b""[..], b"a\nb", b"\xff", &[b'a'; MAX_TOPIC_BYTES + 1]] {
            let wrong = Err(FrameError::Topic { ordinal: 0 });
            assert_eq!(read(&[ok(&[emit(topic, b"1")])], 1), wrong);
            assert_eq!(read(&[other(2, topic)], 1), wrong);
        }
    }

    #[test]
    fn the_effects_of_a_command_are_bounded_however_small_each_is() {
        let flood = vec![emit(b"a", b""); 40_000];
        let read = read(&[ok(&flood)], 1);
        assert!(matches!(read, Err(FrameError::TooLarge { .. })));
    }

    #[test]
    fn each_position_has_its_client() {
        let given = [Some(&b"a"[..]), Some(b"a"), None, Some(b"b")];
        let origin = Origin::of_clients(0, given);
        let found: Vec<_> = (0..5).map(|at| origin.client(at)).collect();
        assert_eq!(found, [&given[..], &[None]].concat());
    }
}
