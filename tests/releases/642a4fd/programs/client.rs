//! A program written against `coracle-client` 0.3.0. This file never changes.

use std::error::Error;

use coracle_client::{Client, CreateFsm, CreateOptions, QueryOptions, SetLink};
use serde_json::json;

/// Creates, places and links a depot, and returns what it has observed.
pub(crate) async fn run(client: &Client, plugin: Vec<u8>) -> Result<Vec<String>, Box<dyn Error>> {
    let spec = CreateFsm {
        plugin: client.put_plugin(plugin.into(), drop).await?.digest,
        config: Default::default(),
        limits: Default::default(),
    };
    let mut options = CreateOptions::default();
    options.replicas = Some(1);
    client.create_fsm_with("depot", &spec, options).await?;
    let placed = client.replicas("depot").await?;
    let mut seen = vec![format!("{:?} on {:?}", placed.replicas, placed.nodes)];

    let depot = client.fsm("depot");
    depot.command::<u64>("add", json!({"count": 402})).await?;
    let town = json!({"town": "town-1"});
    let found = depot.query::<Vec<u64>>("bound_for", town, QueryOptions::default());
    seen.push(format!("{:?}", found.await?.value));
    for table in depot.tables().await? {
        seen.push(format!("{} has {} rows", table.name, table.rows));
    }

    let mut link = SetLink::default();
    link.to = Some("depot".into());
    client.link("depot", "home", &link).await?;
    let shipment = json!({"link": "home", "id": 1});
    depot.command::<()>("ship", shipment).await?;
    let links = client.links("depot").await?;
    let home = links.link("home").ok_or("the link is missing")?;
    seen.push(format!("{}, {} sent", home.state, home.sent));
    Ok(seen)
}
