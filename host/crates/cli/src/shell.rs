//! The interactive shell of `coracle demo` and `coracle dev`.

use std::path::PathBuf;
use std::time::Instant;

use bytes::Bytes;
use coracle_client::{Client, QueryOptions};
use serde_json::{Map, Value};

use super::local::LocalCluster;
use super::status::{self, NodeView};
use super::{Failure, console, fsm};
use coracle_node::api::http::ui::demo::DemoConsole;

const HELP: &str = "\
apply COMMAND...     change the state:  apply put boat coracle
query [QUERY...]     read the state:    query get boat
.kill nN             stop a node, simulating a crash
.restart nN          restart a stopped node
.upgrade FSM FILE    replace the plugin
.status              show how each node sees the cluster
.ui                  print a new link to the web console
.help                show this help
.quit                stop all nodes and exit";

/// A line of input.
#[derive(Debug, PartialEq, Eq)]
enum Line {
    Apply(String),
    Query(String),
    Kill(u64),
    Restart(u64),
    Upgrade(String, PathBuf),
    Status,
    Ui,
    Help,
    Quit,
}

/// The result of a line.
pub(super) enum ShellOutput {
    /// The result as text, and as the fields of a JSON object.
    Result(String, Map<String, Value>),
    Quit,
}

fn output(text: String, members: &[(&str, Value)]) -> ShellOutput {
    let members = members.iter().map(|(k, v)| ((*k).to_owned(), v.clone()));
    ShellOutput::Result(text, members.collect())
}

pub(super) struct Shell<'a> {
    cluster: &'a LocalCluster,
    client: Client,
    fsm: &'static str,
    /// The web console that stays up when nodes are killed. Only the demo has one.
    pub(super) demo: Option<&'a DemoConsole>,
}

impl<'a> Shell<'a> {
    pub(super) fn new(cluster: &'a LocalCluster, client: Client, fsm: &'static str) -> Self {
        Self {
            cluster,
            client,
            fsm,
            demo: None,
        }
    }

    /// Prints a link to the web console. A failure is not fatal, because the shell works without the console.
    pub(super) async fn show_link(&self) {
        match self.link().await {
            Ok(link) => console::message(&format!("console: {link}")),
            Err(failure) => failure.at("cannot create a console link").print(false),
        }
    }

    async fn link(&self) -> Result<String, Failure> {
        match self.demo {
            Some(demo) => demo
                .link()
                .map_err(|error| Failure::other(error.to_string())),
            None => self.cluster.link().await,
        }
    }

    pub(super) async fn run(&mut self, line: &str) -> Result<ShellOutput, Failure> {
        Ok(match parse(line)? {
            Line::Apply(command) => self.apply(command).await?,
            Line::Query(command) => self.query(command).await?,
            Line::Kill(node) => self.kill(node).await?,
            Line::Restart(node) => self.restart(node).await?,
            Line::Upgrade(name, file) => {
                let example = self.cluster.folder().join(&file);
                let found = [&file, &example].into_iter().find(|path| path.is_file());
                let index = fsm::upgrade(&self.client, &name, found.unwrap_or(&file), false)
                    .await?
                    .done
                    .index;
                let text = format!("{name} runs {} from index {index} on", file.display());
                output(text, &[("index", index.into())])
            }
            Line::Status => {
                let views = self.cluster.views().await?;
                ShellOutput::Result(status::text(&views), status::document(&views)?)
            }
            Line::Ui => {
                let url = self.link().await?;
                output(url.clone(), &[("url", url.into())])
            }
            Line::Help => output(HELP.to_owned(), &[("help", HELP.into())]),
            Line::Quit => ShellOutput::Quit,
        })
    }

    async fn apply(&self, command: String) -> Result<ShellOutput, Failure> {
        let started = Instant::now();
        let applied = self.client.apply(self.fsm, Bytes::from(command)).await?;
        let reply = String::from_utf8_lossy(&applied.reply);
        let gap = if reply.is_empty() { "" } else { "  " };
        let time = millis(started);
        let text = format!("{reply}{gap}(index {}, {time})", applied.index);
        let mut members = Map::from_iter([
            ("index".to_owned(), applied.index.into()),
            ("replayed".to_owned(), applied.replayed.into()),
        ]);
        console::add_reply_fields(&mut members, &applied.reply);
        Ok(ShellOutput::Result(text, members))
    }

    async fn query(&self, command: String) -> Result<ShellOutput, Failure> {
        let options = QueryOptions::default();
        let answer = self
            .client
            .query(self.fsm, Bytes::from(command), options)
            .await?;
        let text = String::from_utf8_lossy(&answer.reply).into_owned();
        let mut members = Map::from_iter([("index".to_owned(), answer.index.into())]);
        console::add_reply_fields(&mut members, &answer.reply);
        Ok(ShellOutput::Result(text, members))
    }

    async fn kill(&mut self, node: u64) -> Result<ShellOutput, Failure> {
        let before = leader(&self.cluster.views().await?, self.fsm);
        self.cluster.kill_node(node).await?;
        if !self.cluster.has_majority() {
            let running = self.cluster.running();
            let all = self.cluster.files().count();
            let text = format!(
                "n{node} is killed; {running} of {all} nodes are running, so there is no majority: nothing is \
                 applied until a node restarts (.restart n{node})"
            );
            return Ok(output(
                text,
                &[("killed", node.into()), ("leader", Value::Null)],
            ));
        }
        let started = Instant::now();
        let fsm = self.fsm;
        let leader = self.cluster.wait_for("a new leader", |views| {
            leader(views, fsm).filter(|leader| *leader != node)
        });
        let leader = leader.await?;
        let text = if before == Some(leader) {
            format!("n{node} is killed; n{leader} still leads {fsm}")
        } else {
            let time = millis(started);
            format!("n{node} is killed; n{leader} leads {fsm} after {time}")
        };
        let members = [("killed", node.into()), ("leader", leader.into())];
        Ok(output(text, &members))
    }

    async fn restart(&mut self, node: u64) -> Result<ShellOutput, Failure> {
        let started = Instant::now();
        self.cluster.start_node(node).await?;
        if !self.cluster.has_majority() {
            let text = format!("n{node} has restarted; still no majority");
            return Ok(output(text, &[("restarted", node.into())]));
        }
        let fsm = self.fsm;
        let caught_up = self.cluster.wait_for("the node to catch up", |views| {
            leader(views, fsm)?;
            let mine = applied(views, node, fsm)?;
            let best = views
                .iter()
                .filter_map(|view| applied(views, view.status.as_ref().ok()?.node, fsm));
            (Some(mine) >= best.max()).then_some(mine)
        });
        let index = caught_up.await?;
        let time = millis(started);
        let text = format!("n{node} is back and has applied index {index} after {time}");
        let members = [("restarted", node.into()), ("applied_index", index.into())];
        Ok(output(text, &members))
    }
}

fn millis(since: Instant) -> String {
    format!("{:.1} ms", since.elapsed().as_secs_f64() * 1e3)
}

/// Returns the node that reports itself as the leader of `fsm`.
fn leader(views: &[NodeView], fsm: &str) -> Option<u64> {
    views.iter().find_map(|view| {
        let status = view.status.as_ref().ok()?;
        let leads = |f: &&coracle_client::FsmStatus| f.name == fsm && f.leader == Some(status.node);
        status.fsms.iter().find(leads).map(|_| status.node)
    })
}

fn applied(views: &[NodeView], node: u64, fsm: &str) -> Option<u64> {
    let statuses = views.iter().filter_map(|view| view.status.as_ref().ok());
    let status = statuses.into_iter().find(|status| status.node == node)?;
    status
        .fsms
        .iter()
        .find(|f| f.name == fsm)
        .map(|f| f.applied_index)
}

/// Returns whether `word` starts a built-in shell command.
pub(super) fn is_builtin(word: &str) -> bool {
    matches!(word, "apply" | "query") || word.starts_with('.')
}

fn parse(line: &str) -> Result<Line, Failure> {
    let line = line.trim();
    let (word, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
    let rest = rest.trim();
    let some = |what: &str| match rest {
        "" => Err(Failure::usage(format!("{word}: expected {what}"))),
        rest => Ok(rest.to_owned()),
    };
    match word {
        "apply" => some("a command").map(Line::Apply),
        "query" => Ok(Line::Query(rest.to_owned())),
        ".kill" => node(word, rest).map(Line::Kill),
        ".restart" => node(word, rest).map(Line::Restart),
        ".upgrade" => match rest.split_once(char::is_whitespace) {
            Some((fsm, file)) => Ok(Line::Upgrade(fsm.to_owned(), file.trim().into())),
            None => Err(Failure::usage("usage: .upgrade FSM FILE")),
        },
        ".status" => Ok(Line::Status),
        ".ui" => Ok(Line::Ui),
        ".help" => Ok(Line::Help),
        ".quit" | ".exit" => Ok(Line::Quit),
        other => Err(Failure::usage(format!(
            "unknown command {other:?}; see .help"
        ))),
    }
}

fn node(word: &str, text: &str) -> Result<u64, Failure> {
    let id = text.strip_prefix('n').and_then(|id| id.parse().ok());
    id.ok_or_else(|| Failure::usage(format!("{word} {text:?}: expected a node, such as n1")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_a_word_and_the_rest() {
        let parsed = |line| parse(line).map_err(|e| e.message().to_owned());
        assert_eq!(parsed("apply put a  b"), Ok(Line::Apply("put a  b".into())));
        assert_eq!(parsed("  query get a "), Ok(Line::Query("get a".into())));
        assert_eq!(parsed(".kill n3"), Ok(Line::Kill(3)));
        let upgrade = Line::Upgrade("kv".into(), "a b.wasm".into());
        assert_eq!(parsed(".upgrade kv a b.wasm"), Ok(upgrade));
        for bad in [
            "put a 1",
            "apply",
            ".kill",
            ".kill 1",
            ".kill nx",
            ".upgrade kv",
            ".what",
        ] {
            assert!(parsed(bad).is_err(), "{bad:?}");
        }
    }
}
