//! Calls the test machine without a node, and checks that each call has passed its data.

use std::ops::Range;

use coracle_contract::{
    Digest, Effect, Ending, Environment, Fault, Limits, Machine as _, MachineSpec, Origin, Reply,
    Sink, Source, write_commands,
};
use coracle_node::config::new_fsm_limits;
use coracle_runtime::{Instance, Plugin};

/// Commands are batched up to this many bytes of values, because each call of the guest has a fixed cost.
const BATCH_BYTES: usize = 160;

/// One way in which data enters or leaves the guest.
#[derive(Debug, Clone, Copy)]
pub(super) enum Case {
    /// An operation of `perform` without an effect.
    Command(&'static str),
    /// An operation of `perform` that puts the value into an effect.
    Effect(&'static str),
    /// An operation of `inspect`.
    Query(&'static str),
    /// Incoming messages also take this path.
    CommandReply,
    QueryReply,
    CommandRefusal,
    QueryRefusal,
    Timer,
    Answer,
    Snapshot,
}

/// The compiled test machine of one language.
pub(super) struct Subject {
    pub(super) plugin: Plugin,
    pub(super) epoch: u32,
    pub(super) memory_limit: u64,
}

impl Subject {
    /// Starts an instance whose values, setting, caller and state all have `size` bytes.
    pub(super) fn start(&self, size: usize) -> Guest {
        let text = "x".repeat(size);
        let instance = self.instance(&text, None);
        let mut guest = Guest {
            instance,
            text,
            index: 0,
        };
        guest.run(Case::Command("keep"), 0..1);
        guest
    }

    /// Checks that an instance can read a snapshot of this size within the memory limit.
    pub(super) fn restore(&self, bytes: u64) {
        let mut source = ByteCount(bytes as usize);
        self.instance("", Some(&mut source));
        assert_eq!(source.0, 0, "the guest has not read the whole snapshot");
    }

    fn instance(&self, setting: &str, source: Option<&mut dyn Source>) -> Instance {
        let spec = MachineSpec {
            plugin: Digest([0; 32]),
            config: vec![("text".to_owned(), setting.to_owned())],
            limits: Limits {
                memory_bytes: self.memory_limit,
                ..new_fsm_limits()
            },
            contract: "0.1.0".to_owned(),
            epoch: self.epoch,
        };
        let started = self.plugin.start(&spec, &entry(0), source, false);
        started.expect("the machine starts")
    }
}

/// A running instance of the test machine.
pub(super) struct Guest {
    instance: Instance,
    text: String,
    index: u64,
}

impl Guest {
    pub(super) fn memory_bytes(&self) -> u64 {
        self.instance.memory_bytes()
    }

    /// The result of the query `heap`, which only the Go machine has.
    pub(super) fn reported_heap_bytes(&mut self) -> u64 {
        match self.instance.query(&entry(self.index), b"heap") {
            Ok(Reply::Ok(bytes)) => serde_json::from_slice(&bytes).expect("a number"),
            other => panic!("the query `heap` failed: {other:?}"),
        }
    }

    /// Runs the case once for each key.
    pub(super) fn run(&mut self, case: Case, keys: Range<u64>) {
        let batch = match case {
            Case::Command(_) | Case::Effect(_) | Case::CommandReply => {
                BATCH_BYTES.div_ceil(self.text.len())
            }
            // A refusal ends its batch, and the other cases have no batches.
            _ => 1,
        };
        for keys in Vec::from_iter(keys).chunks(batch) {
            let outcome = match case {
                Case::Snapshot => self.snapshot(),
                Case::Query(_) | Case::QueryReply | Case::QueryRefusal => self.query(case, keys[0]),
                _ => self.apply(case, keys),
            };
            if let Err(fault) = outcome {
                let (size, memory) = (self.text.len(), self.memory_bytes());
                panic!(
                    "{case:?} of {size} bytes failed at {keys:?}, with {memory} bytes of memory: {fault:?}"
                );
            }
        }
    }

    fn apply(&mut self, case: Case, keys: &[u64]) -> Result<(), Fault> {
        self.index += 1;
        let at = entry(self.index);
        let commands: Vec<_> = keys.iter().map(|key| self.request(case, *key)).collect();
        let mut frame = Vec::new();
        write_commands(&mut frame, commands.iter().map(String::as_bytes));
        let origin = match case {
            Case::Timer | Case::Answer => Origin::of_timer(0, at.time),
            _ => Origin::of_clients(0, keys.iter().map(|_| Some(self.text.as_bytes()))),
        };
        let outcomes = self.instance.call(&at, &frame, origin)?;
        assert_eq!(outcomes.len(), keys.len(), "{case:?}: {outcomes:?}");
        for outcome in outcomes {
            assert_eq!(outcome.ending, self.expected(case), "{case:?}");
            if matches!(case, Case::Effect(_) | Case::Answer) {
                let bytes: usize = outcome.effects.iter().map(Effect::size).sum();
                assert!(bytes > self.text.len(), "{case:?}: {outcome:?}");
            }
        }
        Ok(())
    }

    fn query(&mut self, case: Case, key: u64) -> Result<(), Fault> {
        let request = self.request(case, key);
        let ending = match self
            .instance
            .query(&entry(self.index), request.as_bytes())?
        {
            Reply::Ok(result) => Ending::Ok(result),
            Reply::Refused(reason) => Ending::of_query(reason),
        };
        assert_eq!(ending, self.expected(case), "{case:?}");
        Ok(())
    }

    fn snapshot(&mut self) -> Result<(), Fault> {
        let mut sink = ByteCount(0);
        self.instance.snapshot(&entry(self.index), &mut sink)?;
        assert!(sink.0 >= self.text.len(), "the snapshot lacks the state");
        Ok(())
    }

    fn request(&self, case: Case, key: u64) -> String {
        let (text, size) = (&self.text, self.text.len());
        let step = |method, operation| {
            format!(r#"{method} {{"operation":"{operation}","key":{key},"size":{size}}}"#)
        };
        let with_text = |method| format!(r#"{method} {{"text":"{text}"}}"#);
        match case {
            Case::Command(operation) | Case::Effect(operation) => step("perform", operation),
            Case::Query(operation) => step("inspect", operation),
            Case::QueryRefusal => step("inspect", "unknown"),
            Case::CommandReply | Case::Timer => with_text("echo"),
            Case::QueryReply => with_text("show"),
            Case::CommandRefusal => with_text("reject"),
            Case::Answer => {
                let rest = r#""link":"link","outcome":"ok","result":null,"reason":"","status":200,"truncated":false"#;
                format!(
                    r#"answered {{ "answer":{{"id":"msg_{key}","body":"{text}",{rest}}},"key":{key}}}"#
                )
            }
            Case::Snapshot => unreachable!("a snapshot calls no method"),
        }
    }

    fn expected(&self, case: Case) -> Ending {
        let text = &self.text;
        match case {
            Case::CommandReply | Case::QueryReply | Case::Timer => {
                Ending::Ok(format!("\"{text}\"").into())
            }
            Case::CommandRefusal | Case::QueryRefusal => Ending::Refused(text.clone().into()),
            Case::Answer => Ending::Ok("null".into()),
            _ => Ending::Ok(text.len().to_string().into()),
        }
    }
}

fn entry(index: u64) -> Environment {
    Environment {
        index,
        time: (1_700_000_000_000 + index) * 1_000_000,
        seed: [index as u8; 32],
    }
}

/// A snapshot of which only the length is kept.
struct ByteCount(usize);

impl Sink for ByteCount {
    fn write(&mut self, chunk: &[u8]) -> Result<(), String> {
        self.0 += chunk.len();
        Ok(())
    }
}

impl Source for ByteCount {
    fn read(&mut self, max: usize) -> Result<Vec<u8>, String> {
        let length = max.min(self.0);
        self.0 -= length;
        Ok(vec![b'x'; length])
    }
}
