//! A stub service that responds immediately, so that fuzzing exercises only the HTTP layer.

use std::future::ready;
use std::sync::Arc;

use coracle_client::wire::{Answer, Answers, Run};
use coracle_client::{QueryOptions, Version};
use coracle_contract::{Digest, Schema};
use coracle_driver::directory::AccessToken;
use coracle_node::api::{
    AccessService, Applied, AuthorityService, Caller, Future, MemberService, Message,
    MethodService, Queried, Service, SnapshotService, TenantService, TimeService,
};
use tokio::time::Instant;

/// Commands and queries come back as they are; everything else is refused.
#[derive(Debug)]
pub(crate) struct Echo;

impl Service for Echo {
    fn apply(
        self: Arc<Self>,
        _: String,
        command: Message,
        key: Option<String>,
        _: Instant,
    ) -> Future<Applied> {
        Box::pin(ready(Ok(Applied {
            index: 7,
            term: 3,
            reply: command.body.to_vec(),
            replayed: key.is_some(),
            node: 1,
        })))
    }

    fn apply_run(self: Arc<Self>, _: Caller, _: String, run: Run, _: Instant) -> Future<Answers> {
        let each = run
            .bodies
            .iter()
            .map(|body| Answer::Ok(7, body.clone()))
            .collect();
        Box::pin(ready(Ok(Answers {
            each,
            ..Answers::default()
        })))
    }

    fn methods(self: Arc<Self>) -> Arc<dyn MethodService> {
        self
    }

    fn version(self: Arc<Self>) -> Future<Version> {
        Box::pin(ready(Ok(Version {
            node: 1,
            version: String::new(),
            contracts: Vec::new(),
            epochs: Vec::new(),
        })))
    }

    fn query(
        self: Arc<Self>,
        _: String,
        query: Message,
        options: QueryOptions,
        _: Instant,
    ) -> Future<Queried> {
        Box::pin(ready(Ok(Queried {
            index: 7,
            reply: query.body.to_vec(),
            consistency: options.consistency,
            term: None,
            node: 1,
            staleness: options.max_staleness,
        })))
    }
}

impl MethodService for Echo {
    fn schema(self: Arc<Self>, _: String, _: bool, _: Instant) -> Future<Arc<Schema>> {
        let schema = Schema::decode(crate::methods::SCHEMA.as_bytes()).expect("a schema");
        Box::pin(ready(Ok(Arc::new(schema))))
    }

    fn max_watchers(&self) -> usize {
        16
    }
}

impl AuthorityService for Echo {}
impl MemberService for Echo {}

/// Whoever brings a token may do everything.
impl AccessService for Echo {
    fn caller(self: Arc<Self>, token: Digest, _: bool, _: Instant) -> Future<Caller> {
        let access = AccessToken::first();
        let access = Arc::new(access);
        Box::pin(ready(Ok(Caller { token, access })))
    }
}
impl SnapshotService for Echo {}
impl TenantService for Echo {}
impl TimeService for Echo {}
