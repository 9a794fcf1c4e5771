//! `coracle start --join`: a new node joins a running cluster.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use coracle_client::MemberInfo;
use coracle_transport::Address;
use tokio::time::sleep;

use super::super::failure::Exit;
use super::super::progress::{Progress, Unit};
use super::super::{Failure, console, progress};
use super::Start;
use coracle_node::api::Service;
use coracle_node::config::Config;
use coracle_node::join::{FolderError, JoinFailure, Joiner, NodeFolder, Wanted};
use coracle_node::ticket::Ticket;

/// The interval between checks of the node's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub(super) async fn run(start: &Start, ticket: Ticket, path: &Path) -> Result<(), Failure> {
    let folder = NodeFolder::open(path, &ticket).map_err(JoinFailure::from)?;
    let mut joins = false;
    if folder.has_joined() {
        console::message(&format!("{} has already joined", path.display()));
        let config = Config::load(&folder.config())?;
        for ignored_flags in ignored_flags(start, &config) {
            console::message(&ignored_flags);
        }
    } else {
        ticket.check(SystemTime::now())?;
        let label = format!("joining {}", ticket.cluster);
        let joiner = Joiner {
            ticket,
            folder: folder.clone(),
            name: start.name.clone(),
            zone: start.zone.clone().map(|zone| (zone, start.commit_zones)),
            wanted: Wanted {
                quic: start.quic.clone(),
                http: start.http.clone(),
                announce: start.announce.clone(),
                announce_http: start.announce_http.clone(),
            },
        };
        let report_waiting = |why: &str| {
            console::message(&format!(
                "waiting for a host name in the ticket to resolve:{why}"
            ))
        };
        let node = progress::during(&label, joiner.join(report_waiting)).await?;
        console::message(&format!(
            "certificate issued (n{}), joined as learner; from now on: coracle start {}",
            node,
            path.display()
        ));
        joins = true;
    }
    let beside = async move |service| {
        if joins {
            watch(service).await;
        }
    };
    start.serve(&folder.config(), beside).await
}

/// Returns a warning for each ignored flag. Once a node has joined, only its configuration file applies.
fn ignored_flags(start: &Start, config: &Config) -> Vec<String> {
    let Some(own) = config.own_peer() else {
        return Vec::new();
    };
    let listen = &config.listen;
    let read =
        |text: &Option<String>, is: &Address| Address::parse_or(text.as_ref()?, is.port()).ok();
    let addresses = [
        ("--quic", start.quic.clone(), &listen.quic),
        ("--http", start.http.clone(), &listen.http),
        ("--announce", read(&start.announce, &own.quic), &own.quic),
        (
            "--announce-http",
            read(&start.announce_http, &own.http),
            &own.http,
        ),
    ];
    let moved = addresses.into_iter().filter_map(|(option, wanted, is)| {
        let wanted = wanted.filter(|wanted| ![is, &own.quic, &own.http].contains(&wanted))?;
        Some(format!(
            "{option} {wanted} is not used: the address stays at {is}; to move the node, change `listen` and \
             its entry in `peers` in its configuration"
        ))
    });
    let named = start.name.as_ref();
    let named = named
        .map(|name| format!("--name {name} is not used: a node's name is set when it first joins"));
    let zone = start.zone.as_ref().filter(|_| start.zone != config.zone);
    let zone = zone.map(|zone| {
        format!("--zone {zone} is not used: change `zone` in the node's configuration")
    });
    moved.chain(named).chain(zone).collect()
}

/// Shows the node's progress until it has caught up and has the role that its ticket specifies.
async fn watch(service: Arc<dyn Service>) {
    let bar = Progress::new("catching up", Unit::Commands, None);
    loop {
        if let Ok(status) = Arc::clone(&service).status().await {
            bar.set(status.fsms.iter().map(|fsm| fsm.applied_index).sum());
        }
        if let Ok(list) = Arc::clone(&service).members().await {
            let own = list.members.iter().find(|member| member.node == list.view);
            if let Some(own) = own.filter(|own| own.becomes.is_none() && !own.leaving) {
                bar.finish();
                return console::message(&caught_up_message(own));
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn caught_up_message(own: &MemberInfo) -> String {
    format!(
        "n{} has caught up and is a {} now; clients reach it at {}",
        own.node, own.role, own.http
    )
}

impl From<JoinFailure> for Failure {
    fn from(failure: JoinFailure) -> Self {
        let exit = match &failure {
            JoinFailure::Refused(_) => Exit::Forbidden,
            JoinFailure::NoAnswer { .. } => Exit::NoEndpoint,
            JoinFailure::Place(_) | JoinFailure::Folder(FolderError::InUse(_)) => Exit::Usage,
            _ => Exit::Other,
        };
        Self::new(exit, failure.to_string())
    }
}
