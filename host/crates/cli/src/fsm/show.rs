//! `coracle fsm list` and `coracle fsm show`.

use std::collections::BTreeMap;
use std::time::Duration;

use coracle_client::{
    Client, ClientError, Code, FsmInfo, FsmLinks, FsmReplicas, FsmState, FsmTable, FsmTimers,
    UpgradeStatus, exact_code,
};
use coracle_contract::{Schema, printable};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::restore::awaiting;
use crate::{Failure, Global, availability, console, links, methods, placement, upgrade_status};

/// How long `fsm show` waits for each part before it shows the part as unknown, unless `--timeout` is given.
const DEFAULT_PART_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn list(client: &Client, global: &Global) -> Result<(), Failure> {
    let list = client.list_fsms().await?;
    let fetched = client.availability(None).await;
    if global.json() {
        let mut document = json!(list);
        for (position, fsm) in list.fsms.iter().enumerate() {
            document["fsms"][position]["availability"] =
                json!(availability::for_fsm(&fetched, &fsm.name));
        }
        return console::json(&document);
    }
    print(&list.fsms, |fsm| {
        availability::state(&fetched, &fsm.name, fsm.state)
    })?;
    // Scripts expect one line per fsm on standard output.
    for line in availability::summary(&fetched) {
        console::message(&line);
    }
    Ok(())
}

pub(super) async fn show(client: &Client, name: &str, global: &Global) -> Result<(), Failure> {
    let info = client.exact().get_fsm(name).await?;
    if awaiting::is_awaiting(&info) {
        console::message(&format!(
            "{name} waits for a restore and has no state yet; if the restore was interrupted, run it again"
        ));
    }
    let info = info.into_known();
    let part_timeout = global.timeout.unwrap_or(DEFAULT_PART_TIMEOUT);
    let (fetched, details) = tokio::join!(
        client.availability(Some(name)),
        Box::pin(Details::fetch(client, name, part_timeout))
    );
    let found = availability::for_fsm(&fetched, name);
    if global.json() {
        let mut document = details.document(&info);
        document["availability"] = json!(found);
        return console::json(&document);
    }
    print(std::slice::from_ref(&info), |fsm| {
        availability::state(&fetched, name, fsm.state)
    })?;
    if found.paused {
        console::message(&availability::pause_note(name));
    }
    let placed = details
        .placement
        .as_ref()
        .filter(|replicas| replicas.replicas.is_some() || info.state == FsmState::Elsewhere);
    let lines = details.lines(name);
    if let Some(explanation) = availability::explanation(&found) {
        // Use stderr if the fsm has no methods and runs on every node, because scripts then parse stdout's last line.
        if placed.is_none() && lines.is_empty() {
            console::message(&format!("availability: {explanation}"));
        } else {
            console::data(&format!("\navailability: {explanation}"))?;
        }
    }
    if let Some(replicas) = placed {
        console::data(&format!("\n{}", placement::of_fsm(replicas)))?;
    }
    if !lines.is_empty() {
        console::data(&format!("\n{}", lines.join("\n")))?;
    }
    Ok(())
}

/// The parts of an fsm that need separate requests. A part is `None` if the fsm lacks it or if it is unknown.
#[derive(Default)]
struct Details {
    placement: Option<FsmReplicas>,
    schema: Option<Schema>,
    timers: Option<FsmTimers>,
    tables: Option<Vec<FsmTable>>,
    links: Option<FsmLinks>,
    upgrade: Option<UpgradeStatus>,
    /// Why each unknown part could not be fetched.
    unknown: BTreeMap<&'static str, String>,
    part_timeout: Duration,
}

impl Details {
    async fn fetch(client: &Client, name: &str, part_timeout: Duration) -> Self {
        let fsm = client.fsm(name);
        let mut details = Self {
            part_timeout,
            ..Self::default()
        };
        details.placement = details.part("placement", client.replicas(name)).await;
        let schema: Option<Box<RawValue>> = details.part("schema", fsm.schema_as()).await;
        match schema.map(|json| Schema::decode(json.get().as_bytes())) {
            Some(Ok(schema)) => details.schema = Some(schema),
            Some(Err(error)) => {
                details.unknown.insert("schema", error.to_string());
            }
            None => {
                // The remaining parts exist only with a schema, and would fail for the same reason.
                if let Some(reason) = details.unknown.get("schema").cloned() {
                    let parts = ["timers", "tables", "links", "upgrade"];
                    details
                        .unknown
                        .extend(parts.map(|part| (part, reason.clone())));
                }
                return details;
            }
        }
        details.timers = details.part("timers", fsm.timers()).await;
        details.tables = details.part("tables", fsm.tables()).await;
        let links = details.part("links", client.links(name)).await;
        details.links = links.filter(|links| !links.is_empty());
        let upgrade = details.part("upgrade", client.upgrade_status(name)).await;
        details.upgrade =
            upgrade.filter(|upgrade| upgrade.pending.is_some() || upgrade.aborted.is_some());
        details
    }

    async fn part<T>(
        &mut self,
        part: &'static str,
        request: impl Future<Output = Result<T, ClientError>>,
    ) -> Option<T> {
        let reason = match tokio::time::timeout(self.part_timeout, request).await {
            Ok(Ok(value)) => return Some(value),
            Ok(Err(error)) if error.exact_code() == Some(exact_code::NO_METHODS) => return None,
            // An older node lacks this route and the feature behind it, so the part is absent rather than unknown.
            Ok(Err(error)) if error.code() == Some(Code::NotFound) => return None,
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("no answer within {} s", self.part_timeout.as_secs_f64()),
        };
        self.unknown.insert(part, reason);
        None
    }

    fn document(&self, info: &FsmInfo) -> Value {
        let mut document = json!(info);
        for (key, value) in [
            ("upgrade", json!(self.upgrade)),
            ("links", json!(self.links)),
            ("placement", json!(self.placement)),
            ("tables", json!(self.tables)),
            ("schema", json!(self.schema)),
            ("timers", json!(self.timers)),
        ] {
            if !value.is_null() {
                document[key] = value;
            }
        }
        if !self.unknown.is_empty() {
            document["unknown"] = json!(self.unknown);
        }
        document
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let mut lines = Vec::from_iter(self.schema.iter().flat_map(methods::lines));
        lines.extend(self.tables.iter().flatten().map(methods::table_line));
        if let Some(upgrade) = &self.upgrade {
            lines.extend(upgrade_status::lines(name, upgrade));
        }
        if let Some(timers) = &self.timers {
            lines.push(methods::summary(timers));
            lines.extend(methods::warning(timers).map(|warning| format!("warning: {warning}")));
        }
        for (part, reason) in &self.unknown {
            lines.push(format!("{part}: unknown ({})", printable(reason)));
        }
        let links = self.links.as_ref().and_then(links::listing::of_fsm);
        lines.extend(links.map(|table| format!("\n{table}")));
        lines
    }
}

pub(super) fn print(fsms: &[FsmInfo], state: impl Fn(&FsmInfo) -> String) -> Result<(), Failure> {
    let head = ["NAME", "GROUP", "STATE", "PLUGIN", "CONFIG"]
        .map(str::to_owned)
        .to_vec();
    let rows = fsms.iter().map(|fsm| {
        let config: Vec<_> = fsm.config.iter().map(|(k, v)| format!("{k}={v}")).collect();
        let plugin = fsm.plugin.to_string();
        vec![
            fsm.name.clone(),
            fsm.group.to_string(),
            state(fsm),
            plugin[..12].to_owned(),
            config.join(" "),
        ]
    });
    console::data(&console::table(
        &std::iter::once(head).chain(rows).collect::<Vec<_>>(),
    ))
}
