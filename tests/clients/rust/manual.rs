//! The blocks of `docs/authors/rust-client.md`, with checks between them.

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    blocks(&std::env::var("CORACLE_ENDPOINTS")?).await
}

#[rustfmt::skip]
async fn blocks(endpoint: &str) -> Result<(), Box<dyn std::error::Error>> {
    use coracle_client::{Client, QueryOptions};

    let client = Client::builder(vec![endpoint.parse()?])
        .token(std::env::var("CORACLE_TOKEN")?)
        .connect()
        .await?;
    let applied = client.apply("kv", "put boat coracle".into()).await?;
    let options = QueryOptions { min_index: Some(applied.index), ..QueryOptions::default() };
    let answer = client.query("kv", "get boat".into(), options).await?;
    assert_eq!(answer.reply, "coracle");

    use coracle_client::WatchFrom;
    use serde_json::{Value, json};
    use std::time::Duration;

    let jobs = client.fsm("jobs");
    let ready: u64 = jobs.command("push", json!({"job": "paint"})).await?.value;
    let taken = jobs.waiting(Duration::from_secs(30)).command::<Value>("take", ()).await?;
    let stats = jobs.query::<Value>("stats", (), QueryOptions::default()).await?;
    let mut watch = jobs.watch(&["ready"], WatchFrom::Index(stats.index)).await?;
    let job: String = watch.next().await?.data_as()?;
    assert!(ready > 0);
    assert_eq!(taken.value["job"], job);

    let pushed = jobs.command_with_key::<u64>("push", json!({"job": "paint"}), "order-17").await?;
    assert!(pushed.index > stats.index);

    use coracle_client::CreateFsm;
    use std::collections::BTreeMap;

    let plugin = client.put_plugin(std::fs::read("room.wasm")?.into(), drop).await?.digest;
    let spec = CreateFsm { plugin, config: [("seats".into(), "4".into())].into(), limits: BTreeMap::new() };
    client.create_fsm("room-7", &spec).await?;
    let all = client.list_fsms().await?.fsms;
    client.remove_fsm("room-7").await?;
    assert!(all.iter().any(|it| it.name == "room-7"));
    Ok(())
}
