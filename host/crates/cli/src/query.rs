//! `coracle query`: reads from an fsm.

use std::time::Duration;

use clap::{Args, ValueEnum};
use coracle_client::{Consistency, QueryOptions, parse_duration};
use serde_json::Map;

use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the answer of the fsm; with -o json {\"index\":I,\"node\":N,\"term\":T,\"reply\":TEXT}, or
reply_base64 where the answer is not UTF-8.

Consistency:
  linearizable   reflects everything that was acknowledged before
  leader         the same, answered by the leader
  lease          the same and faster, as long as the clocks of the nodes run alike
  stale          what the asked node has applied so far; needs no leader

Examples:
  coracle query kv get boat
  coracle query kv get boat --stale --min-index 7
  coracle query kv get boat --stale --max-staleness 500ms")]
pub(super) struct Query {
    /// The fsm
    fsm: String,
    /// The words of the query, joined by single spaces; after `--` they may begin with a dash
    #[arg(allow_negative_numbers = true)]
    command: Vec<String>,
    /// How fresh the answer must be
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    consistency: Freshness,
    /// Short for --consistency stale
    #[arg(long, conflicts_with = "consistency")]
    stale: bool,
    /// Refuse a stale answer that may be older, e.g. 500ms
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_staleness: Option<Duration>,
    /// Wait until this log index is applied: read what you have written
    #[arg(long, value_name = "INDEX")]
    min_index: Option<u64>,
}

/// The values of `--consistency`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Freshness {
    Linearizable,
    Leader,
    Lease,
    Stale,
}

fn duration(text: &str) -> Result<Duration, String> {
    parse_duration(text).map_err(|e| e.to_string())
}

impl Query {
    fn consistency(&self) -> Consistency {
        match self.consistency {
            _ if self.stale || self.max_staleness.is_some() => Consistency::Stale,
            Freshness::Linearizable => Consistency::Linearizable,
            Freshness::Leader => Consistency::Leader,
            Freshness::Lease => Consistency::Lease,
            Freshness::Stale => Consistency::Stale,
        }
    }

    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        let options = QueryOptions {
            consistency: self.consistency(),
            min_index: self.min_index,
            max_staleness: self.max_staleness,
        };
        let answer = client
            .query(&self.fsm, self.command.join(" ").into(), options)
            .await?;
        if !global.json() {
            return console::bytes(&answer.reply);
        }
        let mut object = Map::new();
        object.insert("index".into(), answer.index.into());
        if let Some(node) = answer.node {
            object.insert("node".into(), node.into());
        }
        if let Some(term) = answer.term {
            object.insert("term".into(), term.into());
        }
        if let Some(staleness) = answer.staleness {
            let millis = u64::try_from(staleness.as_millis()).unwrap_or(u64::MAX);
            object.insert("staleness_ms".into(), millis.into());
        }
        console::reply_members(&mut object, &answer.reply);
        console::json(&object)
    }
}
