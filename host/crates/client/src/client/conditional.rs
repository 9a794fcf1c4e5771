//! Requests that replace a setting only if nobody has changed it since it was read.

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::backups::SCHEDULE;
use super::placement::tenant_path;
use super::send::Call;
use super::{Client, ClientError};
use crate::{
    BackupSchedule, BackupStatus, ClusterPlacement, Expected, HookHosts, ReplicaRule, SetTenant,
    TenantInfo, header,
};

impl Client {
    /// Like [`set_tenant`](Self::set_tenant), if the setting has the `expected` value.
    ///
    /// # Errors
    ///
    /// See [`ClientError`] and [`Expected`].
    pub async fn set_tenant_if(
        &self,
        name: &str,
        tenant: &SetTenant,
        expected: Expected,
    ) -> Result<TenantInfo, ClientError> {
        let call = Call::new(
            Method::PUT,
            format!("/v1/tenants/{name}"),
            self.inner.timeout,
        );
        self.send_if(call, tenant, expected).await
    }

    /// Like [`set_hook_hosts`](Self::set_hook_hosts), if the setting has the `expected` value.
    ///
    /// # Errors
    ///
    /// See [`ClientError`] and [`Expected`].
    pub async fn set_hook_hosts_if(
        &self,
        tenant: &str,
        hosts: &HookHosts,
        expected: Expected,
    ) -> Result<HookHosts, ClientError> {
        let call = Call::new(
            Method::PUT,
            tenant_path(tenant)? + "/hook-hosts",
            self.inner.timeout,
        );
        self.send_if(call, hosts, expected).await
    }

    /// Like [`set_placement`](Self::set_placement), if the setting has the `expected` value.
    ///
    /// # Errors
    ///
    /// See [`ClientError`] and [`Expected`].
    pub async fn set_placement_if(
        &self,
        rule: ReplicaRule,
        replace_after_seconds: Option<u64>,
        expected: Expected,
    ) -> Result<ClusterPlacement, ClientError> {
        let mut body = json!(rule);
        body["replace_after_seconds"] = json!(replace_after_seconds);
        let call = self.placement_call("/v1/placement".into());
        self.send_if(call, &body, expected).await
    }

    /// Like [`set_tenant_placement`](Self::set_tenant_placement), if the setting has the `expected` value.
    ///
    /// # Errors
    ///
    /// See [`ClientError`] and [`Expected`].
    pub async fn set_tenant_placement_if(
        &self,
        tenant: &str,
        rule: ReplicaRule,
        expected: Expected,
    ) -> Result<ClusterPlacement, ClientError> {
        let call = self.placement_call(tenant_path(tenant)? + "/placement");
        self.send_if(call, &rule, expected).await
    }

    /// Like [`set_backup_schedule`](Self::set_backup_schedule), if the setting has the `expected` value.
    ///
    /// # Errors
    ///
    /// See [`ClientError`] and [`Expected`].
    pub async fn set_backup_schedule_if(
        &self,
        schedule: &BackupSchedule,
        expected: Expected,
    ) -> Result<BackupStatus, ClientError> {
        let call = Call::new(Method::PUT, SCHEDULE.into(), self.inner.admin_timeout);
        self.send_if(call, schedule, expected).await
    }

    fn placement_call(&self, path: String) -> Call {
        let mut call = Call::new(Method::PUT, path, self.inner.admin_timeout);
        (call.repeatable, call.long) = (true, true);
        call
    }

    async fn send_if<T: DeserializeOwned>(
        &self,
        mut call: Call,
        body: &impl Serialize,
        expected: Expected,
    ) -> Result<T, ClientError> {
        call.set_header(header::EXPECTED, &expected.to_string())?;
        call.set_json(body)?;
        self.send(&call).await?.json()
    }
}
