//! The links of a `coracle dev` session. They are recorded so that they can be recreated after a reset.

use std::collections::BTreeMap;

use coracle_client::{Client, Code, SetLink};
use coracle_contract::is_link_name;
use coracle_driver::directory::DEFAULT_TENANT;

use super::super::Failure;
use super::FSM;
use super::hook::{self, Printer, Server};

/// A parsed `[FSM:]LINK` argument, optionally followed by `=` or whitespace and a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LinkSpec<T> {
    pub(super) sender: String,
    pub(super) link: String,
    pub(super) to: Option<T>,
}

/// Parses a link whose target is the name of a running machine, a project or a plugin.
pub(super) fn parse_machine_link(text: &str) -> Result<LinkSpec<String>, String> {
    parse_link(text, |target| Ok(target.to_owned()))
}

pub(super) fn parse_hook_link(text: &str) -> Result<LinkSpec<Server>, String> {
    parse_link(text, Server::parse)
}

fn parse_link<T>(text: &str, read: fn(&str) -> Result<T, String>) -> Result<LinkSpec<T>, String> {
    let (name, to) = text.split_once(['=', ' ', '\t']).unwrap_or((text, ""));
    let (sender, link) = name.split_once(':').unwrap_or((FSM, name));
    if !is_link_name(link) {
        return Err(format!(
            "invalid link name {name:?}: expected LINK or FSM:LINK, such as savings or savings:bank"
        ));
    }
    Ok(LinkSpec {
        sender: sender.to_owned(),
        link: link.to_owned(),
        to: Some(to.trim())
            .filter(|target| !target.is_empty())
            .map(read)
            .transpose()?,
    })
}

/// Returns a hint for creating the link if `words`, an error message from a node, reports a missing link.
pub(super) fn remedy(fsm: &str, words: &str) -> Option<String> {
    let (link, _) = words.split_once("has no link \"")?.1.split_once('"')?;
    let name = match fsm {
        FSM => link.to_owned(),
        _ => format!("{fsm}:{link}"),
    };
    is_link_name(link).then(|| format!(
        "type `.link {name}` for another machine of this project, `.link {name} PATH` for another project or \
         plugin, `.hook {name}` to print the requests, or `.hook {name} URL` for your own server"
    ))
}

#[derive(Debug)]
pub(super) struct Links {
    client: Client,
    /// The created links, keyed by sender and link name.
    made: BTreeMap<(String, String), SetLink>,
    printer: Option<Printer>,
}

impl Links {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            made: BTreeMap::new(),
            printer: None,
        }
    }

    pub(super) async fn link(&mut self, sender: &str, link: &str, to: &str) -> Result<(), Failure> {
        let mut set = SetLink::default();
        set.to = Some(to.to_owned());
        self.make(sender, link, set).await
    }

    /// Creates a webhook link. Returns a description of its target.
    pub(super) async fn hook(
        &mut self,
        wanted: &LinkSpec<Server>,
        json: bool,
    ) -> Result<String, Failure> {
        let server = match (&wanted.to, &self.printer) {
            (Some(server), _) => server.clone(),
            (None, Some(printer)) => printer.server(&wanted.link),
            (None, None) => self
                .printer
                .insert(Printer::start(json).await?)
                .server(&wanted.link),
        };
        let (mut listed, host) = (
            self.client.hook_hosts(DEFAULT_TENANT).await?,
            server.address.to_string(),
        );
        if !listed.hosts.contains(&host) {
            listed.hosts.push(host);
            self.client.set_hook_hosts(DEFAULT_TENANT, &listed).await?;
        }
        let mut set = SetLink::default();
        (set.url, set.secret) = (Some(server.url.clone()), Some(hook::secret()));
        self.make(&wanted.sender, &wanted.link, set).await?;
        Ok(match wanted.to {
            Some(_) => format!("{}, signed with {}", server.url, hook::secret()),
            None => "a webhook that prints each request and answers 200".to_owned(),
        })
    }

    async fn make(&mut self, sender: &str, link: &str, set: SetLink) -> Result<(), Failure> {
        let key = (sender.to_owned(), link.to_owned());
        // A link cannot change its receiver or its kind.
        if self.made.get(&key).is_some_and(|old| old.to != set.to) {
            self.client.unlink(sender, link, true).await?;
            self.made.remove(&key);
        }
        if self
            .client
            .link(sender, link, &set)
            .await?
            .link(link)
            .is_some_and(|link| link.backlog > 0)
        {
            // Retry now, because the next scheduled attempt may be minutes away.
            self.client.retry_link(sender, link).await?;
        }
        self.made.insert(key, set);
        Ok(())
    }

    /// Removes all links and their queued messages, which would otherwise block the removal of the fsms.
    pub(super) async fn remove_all(&self) -> Result<(), Failure> {
        for (sender, link) in self.made.keys() {
            match self.client.unlink(sender, link, true).await {
                Err(error) if error.code() != Some(Code::NotFound) => return Err(error.into()),
                _ => {}
            }
        }
        Ok(())
    }

    /// Recreates all links. A failure is printed and does not affect the other links.
    pub(super) async fn recreate_all(&self, json: bool) {
        for ((sender, link), set) in &self.made {
            if let Err(error) = self.client.link(sender, link, set).await {
                Failure::from(error)
                    .at(&format!("the link {link} of {sender}"))
                    .print(json);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use coracle_contract::SendError;

    use super::*;

    #[test]
    fn a_flag_and_a_line_name_a_link_alike() {
        for (text, wanted) in [
            ("savings", ("dev", "savings", None)),
            ("savings=../a b", ("dev", "savings", Some("../a b"))),
            ("savings:bank  dev", ("savings", "bank", Some("dev"))),
        ] {
            let spec = parse_machine_link(text).expect(text);
            assert_eq!((&*spec.sender, &*spec.link, spec.to.as_deref()), wanted);
        }
        assert!(parse_machine_link("../savings").is_err() && parse_hook_link("").is_err());
    }

    #[test]
    fn a_missing_link_is_found_in_the_words_of_a_node() {
        let words = SendError::NoLink("bank".into()).to_string();
        assert!(
            remedy("savings", &words)
                .unwrap()
                .starts_with("type `.link savings:bank`")
        );
        assert_eq!(remedy(FSM, "it trapped"), None);
    }
}
