//! `coracle tenant`: manages tenants, which own fsms, and their quotas.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use coracle_client::{
    Client, ClientError, Code, Expected, SetSigners, SetTenant, TenantInfo, TenantList,
};
use coracle_contract::Limits;

use super::failure::Exit;
use super::links::hosts::Hosts;
use super::{Failure, Global, conditional, console};

#[derive(Debug, Subcommand)]
pub(super) enum Tenant {
    /// Create a tenant
    Create(Change),
    /// List the tenants visible to you, with their quotas
    List,
    /// Show a tenant's quotas and usage
    Show {
        /// The name of the tenant
        name: String,
    },
    /// Change some quotas of a tenant
    Quota(Change),
    /// Show the resource usage of tenants
    Usage {
        /// The name of the tenant [default: all tenants visible to you]
        name: Option<String>,
    },
    /// Restrict a tenant to plugins signed by one of the given keys
    Trust {
        /// The name of the tenant
        name: String,
        /// The signers' public keys, from `coracle plugin key`; with no keys, any plugin is allowed
        #[arg(value_name = "SIGNER")]
        signers: Vec<String>,
    },
    /// Show or change the hosts that a tenant's webhooks may contact
    Hooks(Hosts),
    /// Remove a tenant and its access tokens; the tenant must have no fsms
    Remove {
        /// The name of the tenant
        name: String,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "\
The fsms of the tenant `shop` are named shop/NAME. Names without a tenant prefix belong to the tenant
`default`. A tenant can have these quotas:
  fsms                 the number of its fsms
  plugins              the number of plugins uploaded with its tokens
  memory_bytes         the sum of its fsms' memory_bytes limits
  snapshot_bytes       the sum of its fsms' snapshot_bytes limits
  store_bytes          the sum of its fsms' store_bytes limits
  message_bytes        the sum of its links' queue sizes
  commands_per_second  commands and queries, on each node
  fuel_per_second      the fuel that commands and queries consume, on each node
  connections          open connections, watches and waits, on each node
  weight               its share of a busy node: 2 gives twice the default share

Example:
  coracle tenant create shop fsms=10 memory_bytes=2684354560
  coracle token create access shop --role admin --tenant shop
  coracle tenant quota shop fsms=none weight=2")]
pub(super) struct Change {
    /// The tenant: a-z, 0-9, '-', '_', beginning with a letter
    name: String,
    /// A quota and its value; `none` means unlimited
    #[arg(value_name = "QUOTA=NUMBER", value_parser = quota)]
    quotas: Vec<(String, Option<u64>)>,
}

fn quota(text: &str) -> Result<(String, Option<u64>), String> {
    let (quota, maximum) = text.split_once('=').ok_or("expected QUOTA=NUMBER")?;
    let maximum = match maximum {
        "none" => None,
        number => {
            let parsed = number.parse();
            Some(parsed.map_err(|_| format!("{number:?} is neither a number nor `none`"))?)
        }
    };
    Ok((quota.to_owned(), maximum))
}

impl Tenant {
    pub(super) async fn run(&self, global: &Global) -> Result<(), Failure> {
        let client = global.client()?;
        match self {
            Self::Create(change) => print(vec![change.create(&client).await?], global, true),
            Self::Quota(change) => {
                let attempt = async || {
                    let before = client.get_tenant(&change.name).await?;
                    Ok(change.merge_into(&client, Some(before.quotas)).await)
                };
                print(vec![conditional::retry(attempt).await?], global, true)
            }
            Self::List => list(client.list_tenants().await?, global),
            Self::Show { name } | Self::Usage { name: Some(name) } => {
                print(vec![client.get_tenant(name).await?], global, true)
            }
            Self::Usage { name: None } => {
                let all = client.list_tenants().await?;
                print(all.tenants, global, false)
            }
            Self::Trust { name, signers } => {
                let signers = signers.clone();
                let changed = client.set_signers(name, &SetSigners { signers }).await?;
                print(vec![changed], global, true)
            }
            Self::Hooks(hosts) => hosts.run(&client, global).await,
            Self::Remove { name } => {
                let removed = client.remove_tenant(name).await?;
                if global.json() {
                    return console::json(&removed);
                }
                console::message(&format!("tenant {name} is removed"));
                Ok(())
            }
        }
    }
}

impl Change {
    async fn create(&self, client: &Client) -> Result<TenantInfo, Failure> {
        let name = &self.name;
        // Older nodes ignore the request's condition, so look the tenant up first.
        match client.get_tenant(name).await {
            Err(error) if error.code() == Some(Code::NotFound) => {
                match self.merge_into(client, None).await {
                    Err(error) if conditional::is_changed(&error) => {}
                    created => return Ok(created?),
                }
            }
            Err(error) => return Err(error.into()),
            Ok(_) => {}
        }
        let text =
            format!("tenant {name} already exists; change its quotas with `coracle tenant quota`");
        Err(Failure::new(Exit::Conflict, text))
    }

    /// Merges the given quotas into `current`, which is `None` for a new tenant, and stores the result in the cluster.
    async fn merge_into(
        &self,
        client: &Client,
        current: Option<BTreeMap<String, u64>>,
    ) -> Result<TenantInfo, ClientError> {
        let expected = current.as_ref().map_or(Expected::ABSENT, Expected::quotas);
        let mut quotas = current.unwrap_or_default();
        for (quota, maximum) in &self.quotas {
            match maximum {
                Some(maximum) => quotas.insert(quota.clone(), *maximum),
                None => quotas.remove(quota),
            };
        }
        let stored = client
            .set_tenant_if(&self.name, &SetTenant { quotas }, expected)
            .await?;
        quota_warnings(&stored.quotas).for_each(|warning| console::message(&warning));
        Ok(stored)
    }
}

/// Returns a warning for each quota that is too small for the `fsms` quota at the default limits.
fn quota_warnings(quotas: &BTreeMap<String, u64>) -> impl Iterator<Item = String> {
    let usual = Limits::default();
    let each = [
        ("memory_bytes", usual.memory_bytes),
        ("snapshot_bytes", usual.snapshot_bytes),
        ("store_bytes", usual.store_bytes),
    ];
    each.into_iter().filter_map(|(quota, each)| {
        let (fsms, capacity) = (*quotas.get("fsms")?, quotas.get(quota)? / each);
        (capacity < fsms).then(|| {
            format!(
                "warning: the quota {quota} allows only {capacity} of the {fsms} fsms at the built-in limit of \
                 {each} each; raise the quota, or create the fsms with `--limit {quota}=...`"
            )
        })
    })
}

fn list(list: TenantList, global: &Global) -> Result<(), Failure> {
    if global.json() {
        return console::json(&list);
    }
    let head = ["TENANT", "FSMS", "MAY HAVE"].map(str::to_owned).to_vec();
    let rows = list.tenants.iter().map(|tenant| {
        let quotas = tenant.quotas.iter();
        let quotas: Vec<_> = quotas
            .map(|(quota, maximum)| format!("{quota}={maximum}"))
            .collect();
        let fsms = tenant.used.get("fsms").copied().unwrap_or_default();
        let quotas = match quotas.is_empty() {
            true => "unlimited".to_owned(),
            false => quotas.join(" "),
        };
        vec![tenant.name.clone(), fsms.to_string(), quotas]
    });
    let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
    console::data(&console::table(&rows))
}

/// Prints quotas and usage. If `one` is set, the JSON output is a single tenant instead of a list.
fn print(tenants: Vec<TenantInfo>, global: &Global, one: bool) -> Result<(), Failure> {
    if global.json() {
        return match (one, tenants.first()) {
            (true, Some(tenant)) => console::json(tenant),
            _ => console::json(&TenantList { tenants }),
        };
    }
    let head = ["TENANT", "QUOTA", "HAS", "MAY HAVE"]
        .map(str::to_owned)
        .to_vec();
    let rows = tenants.iter().flat_map(|tenant| {
        let signers = tenant.signers.iter();
        let signers = signers.map(|signer| {
            let row = [&tenant.name, "signed by", "", signer];
            row.map(str::to_owned).to_vec()
        });
        let names: BTreeSet<_> = tenant.quotas.keys().chain(tenant.used.keys()).collect();
        let rows = names.into_iter().map(move |quota| {
            let text = |map: &BTreeMap<String, u64>, none: &str| {
                map.get(quota)
                    .map_or_else(|| none.to_owned(), u64::to_string)
            };
            // A weight has no usage.
            let nothing = if quota == "weight" { "-" } else { "0" };
            let (has, may) = (text(&tenant.used, nothing), text(&tenant.quotas, "any"));
            vec![tenant.name.clone(), quota.clone(), has, may]
        });
        rows.chain(signers)
    });
    let rows: Vec<_> = std::iter::once(head).chain(rows).collect();
    console::data(&console::table(&rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_that_contradict_each_other_are_named() {
        let quotas = [
            ("fsms", 10),
            ("memory_bytes", 10 << 28),
            ("snapshot_bytes", 1 << 30),
        ];
        let quotas = quotas
            .map(|(name, maximum)| (name.to_owned(), maximum))
            .into();
        let warnings: Vec<_> = quota_warnings(&quotas).collect();
        assert!(
            matches!(&warnings[..], [one] if one.contains("snapshot_bytes allows only 1 of the 10"))
        );
    }

    #[test]
    fn a_quota_is_a_number_or_none() {
        assert_eq!(quota("fsms=3"), Ok(("fsms".into(), Some(3))));
        assert_eq!(quota("fsms=none"), Ok(("fsms".into(), None)));
        for text in ["fsms", "fsms=", "fsms=-1", "fsms=many"] {
            assert!(quota(text).is_err(), "{text}");
        }
    }
}
