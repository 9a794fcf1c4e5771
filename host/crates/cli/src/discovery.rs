//! Discovers the members of a cluster from any known endpoint.

use std::time::Duration;

use coracle_client::{
    Client, ClientError, Code, Endpoint, FsmState, MemberInfo, MemberList, Problem,
};
use coracle_transport::Address;
use tokio::runtime::Handle;
use tokio::task::{JoinSet, block_in_place};

use super::{Failure, Global, context};
use coracle_node::address::without_scheme;

/// The timeout for looking up members or an fsm's location. A failed lookup does not fail the command.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

impl Global {
    /// Returns the endpoints, followed by the cached members if the endpoints come from a context.
    pub(super) fn known_endpoints(&self) -> Result<Vec<Endpoint>, Failure> {
        let mut endpoints = self.endpoints()?;
        if let Some(context) = self.active_context() {
            let mut found = context.members();
            found.retain(|member| !endpoints.contains(member));
            endpoints.extend(found);
        }
        Ok(endpoints)
    }

    /// Returns the members and their endpoints from the first node that responds, or an empty list if no node does. The
    /// result is cached in the context.
    pub(super) async fn find_members(&self) -> Result<Vec<(u64, Endpoint)>, Failure> {
        let mut asked = JoinSet::new();
        for endpoint in self.known_endpoints()? {
            let builder = self.builder(vec![endpoint.clone()])?.retries(false);
            let client = builder
                .timeout(LOOKUP_TIMEOUT)
                .admin_timeout(LOOKUP_TIMEOUT)
                .build()?;
            asked.spawn(async move { Some((client.members().await.ok()?, endpoint)) });
        }
        while let Some(answer) = asked.join_next().await {
            // A node that has just started or joined may not know the members yet.
            let answer = answer.ok().flatten();
            let Some((list, asked)) = answer.filter(|(list, _)| responding_member(list).is_some())
            else {
                continue;
            };
            let members = safe_endpoints(&list, &asked, self.authority()?.is_some());
            if let Some(context) = self.active_context() {
                context.remember(members.iter().map(|(_, endpoint)| endpoint));
            }
            return Ok(members);
        }
        Ok(Vec::new())
    }

    /// Returns a client for requests that need a replica of `fsm`. The client includes the other members unless the
    /// contacted node is known to have a replica.
    pub(super) async fn replica_client(&self, fsm: &str) -> Result<Client, Failure> {
        let asked = self.lookup_client(self.known_endpoints()?)?;
        match asked.get_fsm(fsm).await.map(|info| info.state) {
            // A replica that is moving to the node reports `Starting` until its state has arrived.
            Ok(FsmState::Elsewhere | FsmState::Starting) | Err(_) => {
                self.discovering_client().await
            }
            Ok(_) => self.client(),
        }
    }

    /// Returns a [replica client](Self::replica_client) for reading an fsm's log or snapshots. Fails immediately if no
    /// replica can be found.
    pub(super) async fn reading_client(&self, fsm: &str) -> Result<Client, Failure> {
        match self.has_no_reachable_replica(fsm).await? {
            true => Err(no_replica(fsm)),
            false => self.replica_client(fsm).await,
        }
    }

    /// Returns true if no known endpoint has a replica and the token is not allowed to list other members.
    pub(super) async fn has_no_reachable_replica(&self, fsm: &str) -> Result<bool, Failure> {
        let endpoints = self.known_endpoints()?;
        if !self.is_elsewhere(endpoints.clone(), fsm).await? {
            return Ok(false);
        }
        let members = self.lookup_client(endpoints)?.members().await;
        Ok(members.is_err_and(|error| error.code() == Some(Code::Forbidden)))
    }

    /// Returns true if each endpoint reports that it neither has nor expects a replica, so retrying is pointless.
    pub(super) async fn is_elsewhere(
        &self,
        endpoints: Vec<Endpoint>,
        fsm: &str,
    ) -> Result<bool, Failure> {
        for endpoint in endpoints {
            let info = self.lookup_client(vec![endpoint])?.get_fsm(fsm).await;
            if !info.is_ok_and(|info| info.state == FsmState::Elsewhere) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn lookup_client(&self, endpoints: Vec<Endpoint>) -> Result<Client, Failure> {
        let builder = self.builder(endpoints)?.retries(false);
        Ok(builder
            .timeout(LOOKUP_TIMEOUT)
            .admin_timeout(LOOKUP_TIMEOUT)
            .build()?)
    }

    /// Refreshes the context's member cache, so that later commands work while the configured endpoints are down.
    pub(super) async fn refresh_context(&self) {
        if self.active_context().is_some() {
            // The command has already succeeded, so a failed refresh is ignored.
            let _ = self.find_members().await;
        }
    }

    /// Refuses a `--context` whose cluster is not the one that `CORACLE_ENDPOINTS` names.
    pub(super) fn check_context(&self) -> Result<(), Failure> {
        if !self.must_match_context {
            return Ok(());
        }
        let context = context::find(self.context.as_deref())?.unwrap_or_default();
        context
            .find_foreign(&self.endpoints)
            .map_or(Ok(()), |foreign| {
                let problem = format!(
                    "CORACLE_ENDPOINTS names {foreign}, which is not an address of the context {}",
                    context.name
                );
                Err(Failure::usage(problem)
                    .hint("unset CORACLE_ENDPOINTS and CORACLE_TOKEN to use the context"))
            })
    }

    /// Returns an endpoint from `--endpoint` that does not belong to the cluster of `context`.
    pub(super) fn find_foreign_endpoint(&self, context: &context::Context) -> Option<&Endpoint> {
        context.find_foreign(&self.endpoints)?;
        // The endpoint may be a node that has joined since the members were cached. Only the context's own addresses
        // are asked about that.
        self.members_refreshed.get_or_init(|| {
            let own = Self {
                endpoints: Vec::new(),
                ..self.clone()
            };
            block_in_place(|| Handle::current().block_on(own.refresh_context()));
        });
        context.find_foreign(&self.endpoints)
    }

    fn active_context(&self) -> Option<context::Context> {
        let context = context::find(self.context.as_deref()).ok().flatten();
        context.filter(|_| self.endpoints.is_empty())
    }
}

/// Returns the failure for an fsm without a reachable replica, with the code that retrying would end with.
pub(super) fn no_replica(fsm: &str) -> Failure {
    let detail = format!("none of the contacted nodes has a replica of {fsm}");
    let problem = Problem::new(Code::Unavailable, detail);
    let hint =
        format!("set --endpoint to a node with a replica: `coracle fsm show {fsm}` lists them");
    Failure::from(ClientError::Problem(Box::new(problem))).hint(&hint)
}

fn responding_member(list: &MemberList) -> Option<&MemberInfo> {
    list.members.iter().find(|member| member.node == list.view)
}

/// Returns the members that are safe to contact from this machine. `asked` is the endpoint that returned `list`.
fn safe_endpoints(
    list: &MemberList,
    asked: &Endpoint,
    has_authority: bool,
) -> Vec<(u64, Endpoint)> {
    let address = |text: &str| without_scheme(text).parse::<Address>().ok();
    let is_loopback = |text: &str| address(text).is_some_and(|address| address.is_loopback());
    // Loopback addresses are usable only if the cluster runs on this machine. Otherwise the token would be sent to an
    // unrelated local process.
    let is_this_machine = address(&asked.to_string()).is_some_and(|asked| {
        let announced = responding_member(list).and_then(|member| address(&member.http));
        asked.is_loopback() && announced.is_some_and(|address| address.port() == asked.port())
    });
    let members = list.members.iter().filter_map(|member| {
        let endpoint: Endpoint = member.http.parse().ok()?;
        let is_usable = match endpoint.is_https() {
            true => has_authority,
            false => is_this_machine && is_loopback(&member.http) && is_loopback(&member.quic),
        };
        // The port serves both HTTP and HTTPS, and only TLS proves who listens on it, so keep TLS if the user chose it.
        let endpoint = match asked.is_https() {
            true => member.http.replacen("http:", "https:", 1).parse().ok()?,
            false => endpoint,
        };
        is_usable.then_some((member.node, endpoint))
    });
    members.collect()
}

#[cfg(test)]
mod tests {
    use coracle_client::MemberRole;

    use super::*;

    #[test]
    fn loopback_is_taken_only_from_a_cluster_on_this_machine_and_https_only_with_its_certificate() {
        let members = [
            ("127.0.0.1:10", "http://127.0.0.1:11"),
            ("127.0.0.1:20", "http://127.0.0.1:21"),
            ("db3:30", "http://127.0.0.1:31"),
            ("db4:40", "https://db4:41"),
        ];
        let members = (1..).zip(members).map(|(node, (quic, http))| MemberInfo {
            node,
            name: None,
            role: MemberRole::Voter,
            becomes: None,
            replaces: None,
            leaving: false,
            quic: quic.into(),
            http: http.into(),
            priority: 4,
            leads: false,
            reachable: true,
            matched: None,
            lag: None,
            fsms: 0,
        });
        let list = MemberList {
            view: 1,
            cluster: "c".into(),
            leader: None,
            term: 1,
            index: 1,
            tolerance: None,
            pending: Vec::new(),
            members: members.collect(),
        };
        let found = |asked: &str, has_authority| {
            let found = safe_endpoints(&list, &asked.parse().expect(asked), has_authority);
            found.into_iter().map(|(node, _)| node).collect::<Vec<_>>()
        };
        assert_eq!(found("http://localhost:11", true), [1, 2, 4]);
        assert_eq!(found("http://127.0.0.1:11", false), [1, 2]);
        assert_eq!(found("https://proxy:11", true), [4]);
        assert_eq!(found("http://127.0.0.1:8000", true), [4], "a tunnel");

        let over_tls = "https://localhost:11".parse().expect("an endpoint");
        let members = safe_endpoints(&list, &over_tls, true);
        let uses_tls = Vec::from_iter(members.iter().map(|(_, endpoint)| endpoint.is_https()));
        assert_eq!(uses_tls, [true; 3]);
    }
}
