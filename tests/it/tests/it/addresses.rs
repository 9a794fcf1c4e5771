//! Tests address changes, host names, and advertised addresses that differ from listen addresses.

use std::fs;
use std::net::UdpSocket;
use std::process::Command;

use coracle_client::MemberRole;
use coracle_it::{Cluster, Hosts, binary, eventually, plugin, skip};

/// Gives each of these nodes another address for its peers, in the configuration of node `id`.
fn edit(cluster: &Cluster, id: u64, moves: &[(String, String)]) {
    let text = fs::read_to_string(cluster.config(id)).unwrap();
    let lines = text.lines().map(|line| {
        let moved = moves.iter().find(|(from, _)| line.contains(from));
        moved.map_or_else(|| line.to_owned(), |(from, to)| line.replace(from, to))
    });
    fs::write(cluster.config(id), lines.collect::<Vec<_>>().join("\n")).unwrap();
}

/// Waits until every node is connected to all others and knows them by these addresses.
fn wait_for_addresses(cluster: &Cluster, wanted: &[String]) {
    for id in cluster.ids() {
        eventually("a node to reach all at their addresses", || {
            let list = cluster.run(cluster.client_of(&[id]).members());
            let members = list.map_err(|error| error.to_string())?.members;
            let reached = members.iter().filter(|member| member.reachable);
            let is_so = reached.map(|member| &member.quic).eq(wanted);
            is_so.then_some(()).ok_or(format!("n{id}: {members:?}"))
        });
    }
}

#[test]
fn all_nodes_move_at_once_also_to_each_others_addresses_and_to_names() {
    let mut cluster = Cluster::start(3);
    let at = |slots: [u64; 3]| slots.map(|slot| cluster.addresses(slot).0);
    let named = at([7, 8, 9]).map(|address| address.replace("127.0.0.1", "localhost"));
    let places = [at([1, 2, 3]), at([4, 5, 6]), at([5, 6, 4]), named];
    wait_for_addresses(&cluster, &places[0]);

    for step in places.windows(2) {
        let moves: Vec<_> = step[0].iter().cloned().zip(step[1].clone()).collect();
        for id in 1..=3 {
            cluster.kill(id);
            edit(&cluster, id, &moves);
        }
        // The node runs alone and cannot announce the edit, so the edit must survive a restart.
        cluster.start_node(1);
        eventually("the first to run", || cluster.status(1));
        cluster.kill(1);
        (1..=3).for_each(|id| cluster.start_node(id));

        wait_for_addresses(&cluster, &step[1]);
    }
    assert!(cluster.coracle_ok(&["status"]).contains("host-names"));
}

#[test]
fn a_node_that_was_down_while_all_others_moved_is_found_by_them() {
    let mut cluster = Cluster::start(3);
    let mut places = [1, 2, 3].map(|id| cluster.addresses(id).0);
    wait_for_addresses(&cluster, &places);
    cluster.kill(3);
    for id in [1, 2] {
        let to = cluster.addresses(id + 3).0;
        let from = std::mem::replace(&mut places[id as usize - 1], to.clone());
        cluster.kill(id);
        edit(&cluster, id, &[(from, to.clone())]);
        cluster.start_node(id);
        eventually("the directory to follow", || {
            let member = cluster.member(id)?;
            (member.quic == to).then_some(()).ok_or(member.quic)
        });
        // The other node moves next, and can rely only on its stored addresses.
        eventually("the other node to keep the address", || {
            let file = cluster.data(3 - id).join("members.json");
            let kept = fs::read_to_string(file).map_err(|error| error.to_string())?;
            kept.contains(&to).then_some(()).ok_or(kept)
        });
    }

    cluster.start_node(3);

    wait_for_addresses(&cluster, &places);
}

#[test]
fn a_node_of_another_address_family_is_refused_and_its_ticket_stays_good() {
    if UdpSocket::bind("[::1]:0").is_err() {
        return skip("there is no IPv6 here");
    }
    let mut cluster = Cluster::start(1);
    let ticket = cluster.ticket(MemberRole::Voter);
    let quic = cluster.addresses(2).0.replace("127.0.0.1", "[::1]");

    let refused = Command::new(binary())
        .args(["start", "--join", &ticket, "--quic", &quic])
        .arg(cluster.folder().join("n2"))
        .output()
        .unwrap();

    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(said.contains("another address family"), "{said}");
    let id = cluster.start_joining(&ticket);
    cluster.wait_for_role(id, MemberRole::Voter);
}

/// Asserts that a command prints `count` URLs, and that a node responds at each.
fn check_urls(hosts: &Hosts, line: &str, count: usize) {
    let printed = eventually(line, || {
        let printed = hosts.coracle(line)?;
        match printed.matches("://").count() == count {
            true => Ok(printed),
            false => Err(printed),
        }
    });
    for url in printed
        .split([' ', '\n', ','])
        .filter(|word| word.contains("://"))
    {
        hosts.until(&format!("config show --endpoint {url}"));
    }
}

#[test]
fn machines_known_by_names_are_waited_for_and_found_again_at_new_addresses() {
    let Some(mut hosts) = Hosts::enter() else {
        return;
    };
    let all = [(1, "db1"), (2, "db2"), (3, "db3")];
    let table = hosts.until("init c --hosts db1,db2,db3");
    assert!(table.contains("https://db2:7401"), "{table}");
    for (id, host) in all {
        hosts.add(host, id);
        hosts.start(host, &format!("c/n{id}"));
    }
    hosts.wait_for_log("db1", "the name db2 does not resolve");
    all.iter().for_each(|(id, host)| hosts.name(host, *id));
    for line in [
        "context list",
        "members list",
        "status --endpoint https://db3:7401",
    ] {
        check_urls(&hosts, line, 3);
    }

    for (id, host) in all {
        hosts.set_address(host, id + 10);
        hosts.name(host, id + 10);
    }

    hosts.until("token create access after --role read");
}

#[test]
fn a_node_joins_by_a_name_or_on_all_interfaces_and_serves_other_machines_as_a_learner() {
    let Some(mut hosts) = Hosts::enter() else {
        return;
    };
    for (id, host) in [(1, "db1"), (2, "db2"), (3, "db3")] {
        hosts.add(host, id);
    }
    hosts.until("init c --hosts 192.0.2.1");
    hosts.start("db1", "c/n1");
    let ticket = hosts.until("ticket create --role learner --uses 2");

    hosts.start("db2", &format!("n2 --join {ticket} --quic 127.0.0.1:7400"));
    hosts.wait_for_log("db2", "could never reach this node");
    hosts.kill("db2");
    hosts.start("db2", &format!("n2 --join {ticket} --quic 0.0.0.0:7500"));
    hosts.until("config show --endpoint https://192.0.2.2:7501");
    hosts.start("db3", &format!("n3 --join {ticket} --announce db3"));
    hosts.wait_for_log("db1", "the name db3 does not resolve");
    hosts.name("db3", 3);
    check_urls(&hosts, "members list", 3);

    // A learner cannot make a certificate for its new name.
    hosts.kill("db3");
    hosts.name("other", 3);
    hosts.shell("sed -i s/db3:/other:/ n3/coracle.toml");
    hosts.start("db3", "n3");
    hosts.until("config show --endpoint https://other:7401");
}

#[test]
fn a_node_is_reached_through_a_router_and_a_context_outlives_its_only_endpoint() {
    let Some(mut hosts) = Hosts::enter() else {
        return;
    };
    for (id, host) in [(1, "db1"), (2, "db2"), (3, "db3")] {
        hosts.add(host, id);
    }
    hosts.until("init c --hosts db1");
    hosts.name("db1", 1);
    hosts.start("db1", "c/n1");
    let ticket = hosts.until("ticket create --uses 2");
    // The node's external ports differ from its listen ports.
    hosts.shell(
        "nsenter --net=/run/netns/db2 nft 'add table ip nat; \
         add chain ip nat arriving { type nat hook prerouting priority -100; }; \
         add rule ip nat arriving udp dport 9000 redirect to :7400; \
         add rule ip nat arriving tcp dport 9001 redirect to :7401'",
    );
    let outside = "--announce 192.0.2.2:9000 --announce-http 192.0.2.2:9001";
    let inside = "--quic 0.0.0.0:7400";
    hosts.start("db2", &format!("n2 --join {ticket} {inside} {outside}"));
    hosts.wait_for_log("db2", "clients reach it at https://192.0.2.2:9001");
    hosts.start("db3", &format!("n3 --join {ticket}"));
    hosts.wait_for_log("db3", "clients reach it at https://192.0.2.3:7401");
    hosts.until(&format!("fsm create kv {}", plugin("kv").display()));

    hosts.kill("db1");

    hosts.until("apply kv put a 1");
    assert_eq!(
        hosts.until("query kv get a --endpoint https://192.0.2.2:9001"),
        "1"
    );
    let stands_in = hosts.coracle("node drain");
    assert!(stands_in.is_err(), "another node was drained");
}
