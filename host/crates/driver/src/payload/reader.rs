//! Reads the fields of a payload, one after the other.

use coracle_contract::Digest;
use coracle_proto::NodeId;

use super::{
    BEGINS_RUN, Body, CommandHeader, HAS_CALLER, HAS_KEY, IS_TENTATIVE, MIN_COMMAND_BYTES,
    PAYLOAD_VERSION, PayloadError, RunHeader, STAMPED_VERSION,
};
use crate::Sequence;
use crate::operations::{OperationAction, OperationEntry, Preparation};

pub(super) struct Reader<'a> {
    data: &'a [u8],
    at: usize,
    monotonic: Option<u64>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(data: &'a [u8]) -> Self {
        Self {
            data,
            at: 0,
            monotonic: None,
        }
    }

    /// Goes to the end, and returns the offset of what was not read.
    pub(super) fn skip_rest(&mut self) -> usize {
        std::mem::replace(&mut self.at, self.data.len())
    }

    fn left(&self) -> usize {
        self.data.len() - self.at
    }

    fn take(&mut self, needs: usize) -> Result<&'a [u8], PayloadError> {
        let (offset, has) = (self.at, self.left());
        let taken = self
            .data
            .get(offset..)
            .and_then(|rest| rest.get(..needs))
            .ok_or(PayloadError::Short { offset, needs, has })?;
        self.at += needs;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], PayloadError> {
        let mut out = [0; N];
        out.copy_from_slice(self.take(N)?);
        Ok(out)
    }

    pub(super) fn u32(&mut self) -> Result<u32, PayloadError> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Result<u64, PayloadError> {
        self.array().map(u64::from_le_bytes)
    }

    pub(super) fn head(&mut self) -> Result<(u8, u64, [u8; 32]), PayloadError> {
        let [kind, version] = self.array()?;
        if ![PAYLOAD_VERSION, STAMPED_VERSION].contains(&version) {
            return Err(PayloadError::Version { version });
        }
        let head = (kind, self.u64()?, self.array()?);
        if version == STAMPED_VERSION {
            self.monotonic = Some(self.u64()?);
        }
        Ok(head)
    }

    /// The stamp that [`head`](Self::head) has read, if any.
    pub(super) fn monotonic(&self) -> Option<u64> {
        self.monotonic
    }

    pub(super) fn headers(
        &mut self,
        tentative: &mut Vec<usize>,
    ) -> Result<(Vec<CommandHeader>, Vec<RunHeader>), PayloadError> {
        let count = self.u32()? as usize;
        // Cap the allocation by the remaining input, because the count may be corrupt.
        let mut headers = Vec::with_capacity(count.min(self.left() / MIN_COMMAND_BYTES));
        let (mut runs, mut run_end) = (Vec::new(), 0);
        for ordinal in 0..count {
            let (header, flags) = self.header()?;
            tentative.extend((flags & IS_TENTATIVE != 0).then_some(ordinal));
            if flags & BEGINS_RUN != 0 {
                let run = self.run(ordinal)?;
                if ordinal < run_end || run.ordinals.is_empty() || run.ordinals.end > count {
                    return Err(PayloadError::Run { ordinal });
                }
                run_end = run.ordinals.end;
                runs.push(run);
            }
            if ordinal < run_end && header.key.is_some() {
                return Err(PayloadError::Run { ordinal });
            }
            headers.push(header);
        }
        Ok((headers, runs))
    }

    fn run(&mut self, ordinal: usize) -> Result<RunHeader, PayloadError> {
        Ok(RunHeader {
            ordinals: ordinal..ordinal.saturating_add(self.u32()? as usize),
            sequence: Sequence {
                session: self.array()?,
                since: self.u64()?,
                first: self.u64()?,
                acknowledged: self.u64()?,
                strict: self.flag()?,
            },
        })
    }

    /// The header of a command, and its flags.
    fn header(&mut self) -> Result<(CommandHeader, u8), PayloadError> {
        let offset = self.at;
        let [flags] = self.array()?;
        if flags & !(HAS_KEY | HAS_CALLER | BEGINS_RUN | IS_TENTATIVE) != 0 {
            return Err(PayloadError::Flags { flags, offset });
        }
        let mut header = CommandHeader::default();
        if flags & HAS_KEY != 0 {
            header.key = Some(self.array()?);
        }
        if flags & HAS_CALLER != 0 {
            let [length] = self.array()?;
            header.caller = Some(self.take(usize::from(length))?.to_vec());
        }
        Ok((header, flags))
    }

    pub(super) fn record<T: serde::Deserialize<'a>>(&mut self) -> Result<T, PayloadError> {
        let rest = self.take(self.left())?;
        let (record, extra) =
            postcard::take_from_bytes(rest).map_err(|error| PayloadError::Spec {
                reason: error.to_string(),
            })?;
        self.at -= extra.len();
        Ok(record)
    }

    pub(super) fn restore(&mut self) -> Result<Body, PayloadError> {
        let (image, fresh) = (Digest(self.array()?), self.flag()?);
        Ok(Body::Restore {
            image,
            fresh,
            fills_indexes: self.trailing_flag(),
        })
    }

    /// Reads a last flag, which is written only if it is set.
    pub(super) fn trailing_flag(&mut self) -> bool {
        let is_set = self.data.get(self.at..) == Some(&[1]);
        self.at += usize::from(is_set);
        is_set
    }

    pub(super) fn operation(&mut self) -> Result<OperationEntry, PayloadError> {
        let mut entry: OperationEntry = self.record()?;
        if let OperationAction::Prepare(Preparation::Restore { pauses, .. }) = &mut entry.action {
            *pauses = self.trailing_flag();
        }
        Ok(entry)
    }

    pub(super) fn founders(&mut self) -> Result<Vec<NodeId>, PayloadError> {
        let [count] = self.array()?;
        (0..count).map(|_| self.u64().map(NodeId)).collect()
    }

    fn flag(&mut self) -> Result<bool, PayloadError> {
        let offset = self.at;
        match self.array()? {
            [flag @ (0 | 1)] => Ok(flag == 1),
            [flags] => Err(PayloadError::Flags { flags, offset }),
        }
    }

    pub(super) fn end(&self) -> Result<(), PayloadError> {
        match self.left() {
            0 => Ok(()),
            extra => Err(PayloadError::Trailing { extra }),
        }
    }
}
