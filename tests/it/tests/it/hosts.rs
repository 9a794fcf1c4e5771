//! Tests three hosts, addressed by name, through a series of faults under load and without configuration edits.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use coracle_client::{Client, QueryOptions};
use coracle_it::{Hosts, TOKEN, eventually, plugin, skip};
use tokio::runtime::Runtime;

const HOSTS: [(u8, &str); 3] = [(1, "db1"), (2, "db2"), (3, "db3")];

/// Writes that show that the cluster serves.
const WRITES: usize = 50;

/// The delay between writes, which leaves CPU time for the nodes.
const REST: Duration = Duration::from_millis(10);

/// A client that puts one key after the other, and remembers those that were acknowledged.
struct Writer {
    runtime: Runtime,
    client: Client,
    acknowledged: Arc<Mutex<Vec<u64>>>,
}

impl Writer {
    fn start(hosts: &Hosts) -> Self {
        let endpoints = HOSTS.map(|(_, host)| format!("https://{host}:7401").parse().unwrap());
        let authority = fs::read_to_string(hosts.folder().join("c/ca.crt")).unwrap();
        let builder = Client::builder(endpoints.into()).token(TOKEN);
        let writer = Self {
            runtime: Runtime::new().unwrap(),
            client: builder.authority(authority).build().unwrap(),
            acknowledged: Arc::default(),
        };
        let (client, acknowledged) = (writer.client.clone(), Arc::clone(&writer.acknowledged));
        writer.runtime.spawn(async move {
            for key in 0..u64::MAX {
                if client
                    .apply("kv", format!("put {key} {key}").into())
                    .await
                    .is_ok()
                {
                    acknowledged.lock().unwrap().push(key);
                }
                tokio::time::sleep(REST).await;
            }
        });
        writer
    }

    fn goes_on(&self, after: &str) {
        let count = || self.acknowledged.lock().unwrap().len();
        let goal = count() + WRITES;
        eventually(&format!("writes after {after}"), || match count() {
            count if count >= goal => Ok(()),
            count => Err(format!("{count} of {goal}")),
        });
    }

    fn check(&self) {
        let keys = self.acknowledged.lock().unwrap().clone();
        for key in keys {
            let value = eventually("an acknowledged write", || {
                let get = format!("get {key}").into();
                let read = self.client.query("kv", get, QueryOptions::default());
                self.runtime
                    .block_on(read)
                    .map_err(|error| error.to_string())
            });
            assert_eq!(value.reply, key.to_string());
        }
    }
}

fn faketime() -> Option<PathBuf> {
    let folders = fs::read_dir("/usr/lib")
        .ok()?
        .flatten()
        .map(|entry| entry.path());
    let mut paths = folders.map(|directory| directory.join("faketime/libfaketimeMT.so.1"));
    paths.find(|path| path.exists())
}

#[test]
fn no_acknowledged_command_is_lost_whatever_befalls_the_machines() {
    let Some(faketime) = faketime() else {
        return skip("libfaketime is not installed");
    };
    let Some(mut hosts) = Hosts::enter() else {
        return;
    };
    hosts.until("init c --hosts db1,db2,db3");
    for (id, host) in HOSTS {
        hosts.add(host, id);
        hosts.name(host, id);
    }
    hosts.shell("echo +0 >clock && mkdir /run/disk && mount -t tmpfs -o size=400m disk /run/disk");
    hosts.shell("mv c/n2 /run/disk");
    let clock = format!(
        "export LD_PRELOAD={} FAKETIME_TIMESTAMP_FILE=$PWD/clock FAKETIME_NO_CACHE=1 \
         FAKETIME_DONT_FAKE_MONOTONIC=1 FAKETIME_FORCE_MONOTONIC_FIX=0",
        faketime.display()
    );
    hosts.start_after("db1", &clock, "c/n1");
    hosts.start("db2", "/run/disk/n2");
    hosts.start_after("db3", "ulimit -d 786432", "c/n3");
    hosts.until(&format!("fsm create kv {}", plugin("kv").display()));
    let writer = Writer::start(&hosts);
    writer.goes_on("the start");

    for (id, host) in HOSTS {
        hosts.set_address(host, id + 10);
        hosts.name(host, id + 10);
    }
    writer.goes_on("all addresses have changed");

    hosts.until("leader transfer n1 --fsm kv");
    hosts.shell("echo +365d >next && mv next clock");
    writer.goes_on("the leader's clock has jumped");
    hosts.shell("echo +0 >next && mv next clock");

    hosts.until("leader transfer n2 --fsm kv");
    hosts.shell(
        "fallocate -l $(($(df --output=avail -B1 /run/disk | tail -1) - 20000000)) /run/disk/full",
    );
    writer.goes_on("the leader's disk has filled");
    hosts.shell("rm /run/disk/full");

    hosts.until("leader transfer n3 --fsm kv");
    hosts.kill("db1");
    writer.goes_on("the two others are left");
    writer.check();
}
