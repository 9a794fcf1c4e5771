//! A machine factory that adds the native directory to the sandboxed plugins.

use std::sync::Arc;

use coracle_contract::rows::Store;
use coracle_contract::{
    Digest, Environment, Fault, Image, Machine, MachineSpec, Machines, Pages, Schema, Source,
};

use super::machine::{Directory, DirectoryHandle};

/// Creates the directory for [`MachineSpec::NATIVE`], and delegates all other machines to `others`.
#[derive(Debug)]
pub struct NativeMachines {
    handle: DirectoryHandle,
    others: Arc<dyn Machines>,
}

impl NativeMachines {
    /// Creates a factory that publishes the live directory to `handle`.
    pub fn new(handle: DirectoryHandle, others: Arc<dyn Machines>) -> Self {
        Self { handle, others }
    }
}

impl Machines for NativeMachines {
    fn has(&self, plugin: &Digest) -> bool {
        *plugin == MachineSpec::NATIVE || self.others.has(plugin)
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.others.store()
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        match spec.plugin {
            MachineSpec::NATIVE => Ok(None),
            _ => self.others.schema(spec),
        }
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        self.others.fork(spec, image, slack)
    }

    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        self.others.load(spec, outline, pages)
    }

    fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        match spec.plugin {
            MachineSpec::NATIVE => self.start(spec, environment, source, slack),
            _ => self.others.start_again(spec, environment, source, slack),
        }
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        if spec.plugin != MachineSpec::NATIVE {
            return self.others.start(spec, environment, source, slack);
        }
        // A query instance lags behind: it must not publish.
        let handle = (!slack).then(|| self.handle.clone());
        Ok(Box::new(Directory::start(
            environment.index,
            source,
            handle,
        )?))
    }
}
