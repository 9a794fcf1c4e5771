//! A host for native unit tests. It calls the state machine as a cluster does.

use std::fmt;

use crate::{Environment, Error, StateMachine, apply_frame, query, state};

/// The outcome of a command or query. `Err` holds the bytes of a refusal.
pub type Outcome = Result<Vec<u8>, Vec<u8>>;

/// The simulated time between two log entries, in nanoseconds.
const TICK: u64 = 1_000_000;

/// Runs a `StateMachine` in a unit test, with a simulated environment.
///
/// As on a node, a refused command is undone: the machine is created again, and repeats the successful commands.
#[derive(Debug)]
pub struct TestHost<M> {
    machine: M,
    environment: Environment,
    entries: u64,
    /// The environment in which the machine was created, and the snapshot if it was restored.
    origin: (Environment, Option<Vec<u8>>),
    /// The successful commands, each with the environment in which it began.
    history: Vec<(Environment, Vec<u8>)>,
}

impl<M: StateMachine> TestHost<M> {
    /// Creates a state machine with `init`, without settings.
    ///
    /// # Errors
    /// Fails if `init` fails.
    pub fn new() -> Result<Self, Error> {
        Self::with(Environment::test())
    }

    /// Creates a state machine with `init` in the given environment.
    ///
    /// # Errors
    /// Fails if `init` fails.
    pub fn with(environment: Environment) -> Result<Self, Error> {
        Self::start(environment, None)
    }

    /// Creates a state machine with `restore`, without settings.
    ///
    /// # Errors
    /// Fails if `restore` fails or leaves bytes unread.
    pub fn restore(snapshot: &[u8]) -> Result<Self, Error> {
        Self::restore_with(Environment::test(), snapshot)
    }

    /// Creates a state machine with `restore` in the given environment.
    ///
    /// # Errors
    /// Fails if `restore` fails or leaves bytes unread.
    pub fn restore_with(environment: Environment, snapshot: &[u8]) -> Result<Self, Error> {
        Self::start(environment, Some(snapshot))
    }

    fn start(environment: Environment, snapshot: Option<&[u8]>) -> Result<Self, Error> {
        Ok(Self {
            origin: (environment.fork(), snapshot.map(<[u8]>::to_vec)),
            machine: create(&environment, snapshot)?,
            environment,
            entries: 0,
            history: Vec::new(),
        })
    }

    /// Applies one command as a separate log entry.
    pub fn apply(&mut self, command: impl AsRef<[u8]>) -> Outcome {
        self.apply_group(&[command]).remove(0)
    }

    /// Applies one command on behalf of `caller`.
    pub fn apply_as(&mut self, caller: &str, command: impl AsRef<[u8]>) -> Outcome {
        self.environment.set_caller(Some(caller));
        let outcome = self.apply(command);
        self.environment.set_caller(None);
        outcome
    }

    /// Applies a batch of commands as one log entry.
    pub fn apply_group(&mut self, commands: &[impl AsRef<[u8]>]) -> Vec<Outcome> {
        self.entries += 1;
        self.environment.enter(self.entries * TICK, self.entries);
        let all = commands.iter();
        all.map(|command| self.run(command.as_ref())).collect()
    }

    fn run(&mut self, command: &[u8]) -> Outcome {
        let before = self.environment.fork();
        let outcome = apply_one(&mut self.machine, &self.environment, command);
        match outcome {
            Ok(_) => self.history.push((before, command.to_vec())),
            Err(_) => self.undo(),
        }
        outcome
    }

    fn undo(&mut self) {
        let (environment, snapshot) = &self.origin;
        let created = create(&environment.fork(), snapshot.as_deref());
        self.machine = expect(created, "undoing a refusal");
        for (environment, command) in &self.history {
            let repeated = apply_one(&mut self.machine, &environment.fork(), command);
            assert!(
                repeated.is_ok(),
                "a repeated command was refused: the machine is not deterministic"
            );
        }
    }

    /// Runs a query.
    pub fn query(&self, request: impl AsRef<[u8]>) -> Outcome {
        query(&self.machine, &self.environment, request.as_ref())
    }

    /// Runs a query on behalf of `caller`.
    pub fn query_as(&mut self, caller: &str, request: impl AsRef<[u8]>) -> Outcome {
        self.environment.set_caller(Some(caller));
        let outcome = self.query(request);
        self.environment.set_caller(None);
        outcome
    }

    /// Takes a snapshot.
    ///
    /// # Errors
    /// Fails if the machine's `snapshot` fails.
    pub fn snapshot(&self) -> Result<Vec<u8>, Error> {
        let mut sink = Vec::new();
        self.machine.snapshot(&self.environment, &mut sink)?;
        Ok(state::without_string_kinds(sink))
    }

    /// Returns the state machine.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the simulated environment.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }
}

fn create<M: StateMachine>(environment: &Environment, snapshot: Option<&[u8]>) -> Result<M, Error> {
    let Some(mut snapshot) = snapshot else {
        return M::init(environment);
    };
    let machine = M::restore(environment, &mut snapshot)?;
    state::end(&mut snapshot).map(|()| machine)
}

fn apply_one<M: StateMachine>(
    machine: &mut M,
    environment: &Environment,
    command: &[u8],
) -> Outcome {
    let outcomes = apply_frame(machine, environment, &frame(&[command]));
    unpack(&outcomes.expect("the frame was just built")).remove(0)
}

/// Checks that a restored machine behaves like the original. Applies `before`, restores a second machine from a
/// snapshot, and applies `after` to both.
///
/// # Panics
/// Panics if the machines differ in an outcome or in their final snapshots, or if `init`, `snapshot` or `restore`
/// fails.
pub fn check_restore<M: StateMachine>(before: &[&str], after: &[&str]) {
    let mut original = expect(TestHost::<M>::new(), "init");
    original.apply_group(before);
    let snapshot = expect(original.snapshot(), "snapshot");
    let mut restored = expect(TestHost::<M>::restore(&snapshot), "restore");
    restored.entries = original.entries;
    for command in after {
        let (kept, came_back) = (original.apply(command), restored.apply(command));
        assert_eq!(kept, came_back, "after restore, `{command}` differs");
    }
    assert_eq!(
        expect(original.snapshot(), "snapshot"),
        expect(restored.snapshot(), "snapshot"),
        "after restore, the state differs"
    );
}

fn expect<T>(result: Result<T, Error>, call: impl fmt::Display) -> T {
    result.unwrap_or_else(|error| panic!("{call} failed: {error}"))
}

pub(crate) fn frame(commands: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut frame = length(commands.len()).to_vec();
    for command in commands {
        frame.extend_from_slice(&length(command.as_ref().len()));
        frame.extend_from_slice(command.as_ref());
    }
    frame
}

fn length(count: usize) -> [u8; 4] {
    u32::try_from(count).expect("tests are small").to_le_bytes()
}

/// Decodes outcomes as a node does, so that a test notices malformed ones.
fn unpack(outcomes: &[u8]) -> Vec<Outcome> {
    let (count, mut rest) = take_u32(outcomes);
    let unpacked = (0..count)
        .map(|_| {
            let (&status, after) = rest.split_first().expect("an outcome has a status");
            let (length, after) = take_u32(after);
            let (reply, after) = after.split_at(length as usize);
            rest = after;
            match status {
                0 => Ok(reply.to_vec()),
                1 => Err(reply.to_vec()),
                other => panic!("outcome has the unknown status {other}"),
            }
        })
        .collect();
    assert!(rest.is_empty(), "bytes after the last outcome");
    unpacked
}

pub(crate) fn take_u32(bytes: &[u8]) -> (u32, &[u8]) {
    let (head, rest) = bytes.split_first_chunk().expect("outcomes are complete");
    (u32::from_le_bytes(*head), rest)
}
