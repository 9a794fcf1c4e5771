//! `coracle tenant hooks`: manages the hosts that a tenant's webhooks may contact.

use clap::Args;
use coracle_client::{Client, Expected};
use coracle_contract::printable;
use coracle_driver::directory::HookHost;

use crate::failure::Exit;
use crate::{Failure, Global, conditional, console};

#[derive(Debug, Args)]
#[command(after_help = "\
Prints the list of allowed hosts, which is initially empty. Only a cluster admin may change the list. A host
name must resolve to a public address; list private and local addresses as IP:PORT. If you remove a host, its
messages stay queued. Fsms without a tenant prefix belong to the tenant `default`.

Examples:
  coracle tenant hooks default --allow pay.example
  coracle tenant hooks shop --allow 10.0.0.8:8080 --remove pay.example")]
pub(crate) struct Hosts {
    /// The name of the tenant
    name: String,
    /// The hosts to allow, as HOST or HOST:PORT
    #[arg(long, value_name = "HOST", num_args = 1.., value_delimiter = ',')]
    allow: Vec<HookHost>,
    /// The hosts to remove from the list
    #[arg(long, value_name = "HOST", num_args = 1.., value_delimiter = ',')]
    remove: Vec<HookHost>,
}

impl Hosts {
    pub(crate) async fn run(&self, client: &Client, global: &Global) -> Result<(), Failure> {
        let name = &self.name;
        let attempt = async || {
            let mut list = client.hook_hosts(name).await?;
            let expected = Expected::hook_hosts(&list);
            self.change(&mut list.hosts)?;
            Ok(client.set_hook_hosts_if(name, &list, expected).await)
        };
        let list = match self.allow.is_empty() && self.remove.is_empty() {
            true => client.hook_hosts(name).await?,
            false => conditional::retry(attempt).await?,
        };
        if global.json() {
            return console::json(&list);
        }
        if list.hosts.is_empty() {
            console::message(&format!("no webhook hosts are allowed for tenant {name}"));
        }
        list.hosts
            .iter()
            .try_for_each(|host| console::data(&printable(host)))
    }

    fn change(&self, hosts: &mut Vec<String>) -> Result<(), Failure> {
        let removed = Vec::from_iter(self.remove.iter().map(HookHost::to_string));
        // Reject unknown hosts. Otherwise a typo would leave the intended host allowed without the admin noticing.
        if let Some(host) = removed.iter().find(|host| !hosts.contains(host)) {
            let text = format!("{host} is not on the list of allowed hosts; nothing was changed");
            let hint = format!("see `coracle tenant hooks {}`", self.name);
            return Err(Failure::new(Exit::NotFound, text).hint(&hint));
        }
        hosts.extend(self.allow.iter().map(HookHost::to_string));
        hosts.retain(|host| !removed.contains(host));
        hosts.sort();
        hosts.dedup();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_hosts_stay_and_only_a_listed_one_can_be_removed() {
        let change = Hosts {
            name: "shop".into(),
            allow: vec!["c.example".parse().unwrap()],
            remove: vec!["A.example".parse().unwrap()],
        };
        let mut hosts = vec!["a.example".to_owned(), "b.example".to_owned()];
        change.change(&mut hosts).unwrap();
        assert_eq!(hosts, ["b.example", "c.example"]);
        assert_eq!(change.change(&mut hosts).unwrap_err().exit, Exit::NotFound);
    }
}
