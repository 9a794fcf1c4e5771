//! The console of `coracle demo`. It has its own port, so that it outlives the nodes and can kill and restart them. All
//! other requests are proxied to a running node. Nodes never serve these routes.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, Request, State};
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Version};
use axum::middleware::{Next, from_fn, from_fn_with_state};
use axum::response::Response;
use axum::routing::{get, post};
use axum::{Extension, Json};
use bytes::Bytes;
use coracle_client::Code;
use coracle_driver::directory::AccessToken;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::sessions::{Session, Sessions, ended};
use super::{MAX_SESSION_TIME, SESSION, SESSION_TIME, files, recognize, sign_in, sign_out};
use crate::access;
use crate::api::admission::ConnectionSecurity;
use crate::api::http::{page, request};
use crate::api::{ApiError, Caller};

/// The header that chooses the node to ask.
const NODE: &str = "coracle-demo-node";

/// The maximum number of queued kill and restart requests.
const MAX_ORDERS: usize = 16;

/// A node of the demo.
#[derive(Debug)]
pub struct DemoNode {
    pub node: u64,
    pub http: String,
    pub running: Arc<AtomicBool>,
}

/// A request to kill or restart a node.
#[derive(Debug)]
pub struct Order {
    pub node: u64,
    pub is_kill: bool,
    pub done: oneshot::Sender<Result<(), ApiError>>,
}

#[expect(
    missing_debug_implementations,
    reason = "the struct contains an access token"
)]
pub struct DemoConsole {
    address: SocketAddr,
    token: String,
    nodes: Vec<DemoNode>,
    /// The last node used. It stays preferred, because a restarted node lags and has reset its counters.
    current: AtomicU64,
    sessions: Arc<Sessions>,
    orders: mpsc::Sender<Order>,
    client: Client<HttpConnector, Body>,
}

type Demo = State<Arc<DemoConsole>>;
type InSession = Option<Extension<Session>>;

impl DemoConsole {
    /// Serves on a free loopback port until the returned receiver is dropped.
    pub async fn start(
        nodes: Vec<DemoNode>,
        token: &str,
    ) -> io::Result<(Arc<Self>, mpsc::Receiver<Order>)> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let (orders, taken) = mpsc::channel(MAX_ORDERS);
        let demo = Arc::new(Self {
            address: listener.local_addr()?,
            token: token.to_owned(),
            nodes,
            current: AtomicU64::new(0),
            sessions: Arc::default(),
            orders: orders.clone(),
            // A pooled connection might lead to a node that has since been killed.
            client: Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build_http(),
        });
        let enter = |demo: Demo, head: Parts, body: Bytes| async move {
            sign_in(&demo.sessions, &head, &body)
        };
        let leave = |demo: Demo, session: InSession| async move {
            sign_out(&demo.sessions, session.as_deref())
        };
        let routes = files::routes()
            .route(SESSION, post(enter).delete(leave))
            .route("/v1/demo", get(show))
            .route("/v1/demo/nodes/{node}/{action}", post(order))
            .fallback(proxy)
            .layer(from_fn_with_state(Arc::clone(&demo.sessions), recognize))
            .layer(from_fn(refuse_other_sites))
            .with_state(Arc::clone(&demo));
        let end = async move { orders.closed().await };
        tokio::spawn(
            axum::serve(listener, routes)
                .with_graceful_shutdown(end)
                .into_future(),
        );
        Ok((demo, taken))
    }

    /// Creates a single-use sign-in link. It expires later than a node's, for users who try the shell first.
    pub fn link(&self) -> Result<String, ApiError> {
        let admin = Caller {
            token: access::digest(&self.token),
            access: Arc::new(AccessToken::first()),
        };
        let link = self.sessions.link(&admin, SESSION_TIME, MAX_SESSION_TIME)?;
        Ok(format!("http://{}{}", self.address, link.path))
    }

    fn node_for(&self, headers: &HeaderMap) -> Result<&DemoNode, ApiError> {
        let down = |detail: String| ApiError::new(Code::Unavailable, detail);
        let mut running = self
            .nodes
            .iter()
            .filter(|node| node.running.load(Ordering::SeqCst));
        if let Some(node) = request::parsed::<u64>(headers, NODE, "the id of a node")? {
            return running
                .find(|candidate| candidate.node == node)
                .ok_or_else(|| down(format!("n{node} is not running")));
        }
        let current = self.current.load(Ordering::SeqCst);
        let next = running.min_by_key(|node| node.node != current);
        let next =
            next.ok_or_else(|| down("no node is running".into()).with_hint("restart a node"))?;
        self.current.store(next.node, Ordering::SeqCst);
        Ok(next)
    }
}

async fn refuse_other_sites(request: Request, next: Next) -> Result<Response, ApiError> {
    match page::check(ConnectionSecurity::Local, &request, |_| false) {
        Ok(()) => Ok(next.run(request).await),
        Err(error) => Err(request::refuse(request, error).await),
    }
}

fn check(session: &InSession) -> Result<(), ApiError> {
    match session {
        Some(_) => Ok(()),
        None => Err(ended("this request requires a console session")),
    }
}

async fn show(demo: Demo, session: InSession) -> Result<Json<Value>, ApiError> {
    check(&session)?;
    let nodes = demo.nodes.iter();
    let nodes =
        nodes.map(|node| json!({ "node": node.node, "http": node.http, "running": *node.running }));
    Ok(Json(json!({ "nodes": nodes.collect::<Value>() })))
}

async fn order(
    demo: Demo,
    session: InSession,
    path: Result<Path<(u64, String)>, PathRejection>,
) -> Result<Json<Value>, ApiError> {
    check(&session)?;
    let Path((node, action)) = path.map_err(|error| request::bad_request(error.to_string()))?;
    let is_kill = match action.as_str() {
        "kill" => true,
        "restart" => false,
        _ => {
            return Err(request::bad_request(format!(
                "unknown action {action:?}: expected kill or restart"
            )));
        }
    };
    let (done, outcome) = oneshot::channel();
    let busy = || ApiError::new(Code::Busy, "the demo is busy or shutting down");
    demo.orders
        .try_send(Order {
            node,
            is_kill,
            done,
        })
        .map_err(|_| busy())?;
    outcome.await.map_err(|_| busy())??;
    show(demo, session).await
}

/// Proxies a request to a node. Without a session it keeps its credentials, so that the page's `curl` examples work.
async fn proxy(demo: Demo, session: InSession, mut asked: Request) -> Result<Response, ApiError> {
    let node = match demo.node_for(asked.headers()) {
        Ok(node) => node,
        Err(error) => return Err(request::refuse(asked, error).await),
    };
    let path = asked.uri().path_and_query().map(|path| path.as_str());
    let path = path.filter(|path| path.starts_with('/')).unwrap_or("/");
    let uri = format!("{}{path}", node.http).parse();
    *asked.uri_mut() =
        uri.map_err(|error| request::bad_request(format!("invalid path: {error}")))?;
    *asked.version_mut() = Version::HTTP_11;
    if session.is_some()
        && let Ok(bearer) = format!("Bearer {}", demo.token).parse()
    {
        asked.headers_mut().insert(AUTHORIZATION, bearer);
        // These headers were checked here, and the node would find them inconsistent behind a proxy.
        asked.headers_mut().remove(ORIGIN);
        asked.headers_mut().remove(HOST);
    }
    let answer = demo.client.request(asked).await.map_err(|error| {
        let code = match error.is_connect() {
            true => Code::Unavailable,
            false => Code::OutcomeUnknown,
        };
        ApiError::new(code, format!("n{} did not respond", node.node))
    })?;
    Ok(answer.map(Body::new))
}
