//! Serves bootstrap requests from nodes with an empty data directory. A running member responds with a ticket (join
//! token).

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use coracle_client::{ChangeMember, CreateTicket, MemberChange, MemberRole};
use coracle_transport::Address;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use super::wire::{Answer, Channel, Question, Side, WireError};
use super::{BootstrapError, ClusterSecret, bootstrap_address};
use crate::address::{listen, listener_for};
use crate::api::{ApiError, Service};

/// The maximum number of concurrent requests, and the listen backlog.
const MAX_QUESTIONS: u32 = 32;

/// The timeout for connecting and for receiving a request.
pub(super) const GREETING_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the cluster may take to decide.
pub(super) const DECISION_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after an accept error, such as running out of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_secs(1);

/// The lifetime of a ticket. It is short, so that repeated failed joins do not fill the directory.
const TICKET_SECONDS: u64 = 30;

/// This node's bootstrap state.
#[derive(Debug, Clone)]
pub enum Standing {
    /// The node has no data. Contains the address of the designated founder.
    Empty(Address),
    Starting,
    Serving(Weak<dyn Service>),
}

/// The bootstrap server, which runs until it is dropped.
#[derive(Debug)]
pub struct Answerer(watch::Sender<Standing>);

impl Answerer {
    /// Starts the server for the node that announces `own`. It reports `Starting` until the node is known to be empty.
    pub async fn start(own: &Address, secret: ClusterSecret) -> Result<Self, BootstrapError> {
        let address = listener_for(&bootstrap_address(own));
        let listener = listen(&address, MAX_QUESTIONS).await;
        let listener = listener.map_err(|source| BootstrapError::Listen { address, source })?;
        let (sender, mut standing) = watch::channel(Standing::Starting);
        let accepting = accept(listener, secret, standing.clone());
        tokio::spawn(async move {
            tokio::select! {
                () = accepting => {}
                _dropped = standing.wait_for(|_| false) => {}
            }
        });
        Ok(Self(sender))
    }

    pub fn set(&self, standing: Standing) {
        self.0.send_replace(standing);
    }
}

async fn accept(listener: TcpListener, secret: ClusterSecret, standing: watch::Receiver<Standing>) {
    let mut open = JoinSet::new();
    loop {
        if open.len() >= MAX_QUESTIONS as usize {
            open.join_next().await;
        }
        let Ok((stream, from)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let (secret, standing) = (secret.clone(), standing.clone());
        open.spawn(async move {
            if let Err(error) = serve(stream, &secret, &standing).await {
                debug!(%from, %error, "cannot serve a bootstrap request");
            }
        });
    }
}

async fn serve(
    stream: TcpStream,
    secret: &ClusterSecret,
    standing: &watch::Receiver<Standing>,
) -> Result<(), WireError> {
    let exchange = timeout(GREETING_TIMEOUT, async {
        let mut channel = Channel::open(stream, secret, Side::Server).await?;
        channel.question().await.map(|question| (channel, question))
    });
    let (channel, question) = exchange.await.map_err(io::Error::from)??;
    let standing = standing.borrow().clone();
    let answer = match standing {
        Standing::Empty(first) => Answer::Empty(first.to_string()),
        Standing::Serving(service) if let Some(service) = service.upgrade() => {
            let admitted = admit(service, &question).await;
            admitted.unwrap_or_else(|error| Answer::Unavailable(error.to_string()))
        }
        Standing::Starting | Standing::Serving(_) => Answer::Starting,
    };
    channel.answer(&answer).await
}

/// Issues a ticket. An existing member at the same address has lost its Raft state, so it is removed first.
async fn admit(service: Arc<dyn Service>, question: &Question) -> Result<Answer, ApiError> {
    let deadline = Instant::now() + DECISION_TIMEOUT;
    let list = Arc::clone(&service).members().await?;
    match list
        .members
        .iter()
        .find(|member| member.quic == question.quic)
    {
        None => {
            let wanted = CreateTicket {
                role: MemberRole::Voter,
                ttl_seconds: TICKET_SECONDS,
                uses: 1,
            };
            Ok(Answer::Ticket(
                service.create_token(wanted, deadline).await?.ticket,
            ))
        }
        Some(former) if former.leaving => Ok(Answer::Removing(former.node)),
        Some(former) if former.reachable => Ok(Answer::Taken(former.node)),
        Some(former) => {
            let removal = ChangeMember {
                change: MemberChange::Remove,
                if_index: Some(list.index),
                force: false,
            };
            service
                .change_member(former.node, removal, deadline)
                .await?;
            warn!(
                node = former.node,
                quic = former.quic,
                "removing a member that has lost its data directory"
            );
            Ok(Answer::Removing(former.node))
        }
    }
}
