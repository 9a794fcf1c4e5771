//! `coracle query`: reads from an fsm.

use std::time::Duration;

use clap::{Args, ValueEnum};
use coracle_client::{Consistency, QueryOptions, parse_duration};
use serde_json::Map;

use super::{Failure, Global, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the fsm's reply. With -o json, the output is {\"index\":I,\"node\":N,\"term\":T,\"reply\":TEXT}, with
reply_base64 instead of reply if the reply is not UTF-8.

Consistency:
  linearizable   reflects all previously acknowledged commands
  leader         linearizable, and served by the leader
  lease          faster; linearizable as long as the nodes' clocks run at the same rate
  stale          reflects what the contacted node has applied so far; needs no leader

Examples:
  coracle query kv get boat
  coracle query kv get boat --stale --min-index 7
  coracle query kv get boat --stale --max-staleness 500ms")]
pub(super) struct Query {
    /// The name of the fsm
    fsm: String,
    /// The query; its words are joined by single spaces. Put `--` before words that start with a dash
    #[arg(allow_negative_numbers = true)]
    command: Vec<String>,
    /// The required consistency level
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    consistency: Freshness,
    /// Short for --consistency stale
    #[arg(long, conflicts_with = "consistency")]
    stale: bool,
    /// Allow a stale read, but fail if the data may be older than this, e.g. 500ms
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    max_staleness: Option<Duration>,
    /// Wait until this log index is applied, so that you read your own writes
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
        console::add_reply_fields(&mut object, &answer.reply);
        console::json(&object)
    }
}
