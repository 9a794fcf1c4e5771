//! An instance factory for a single plugin, for running it without a node.
//!
//! An engine *epoch* is a numbered, immutable set of rules for running plugins, under which old logs replay
//! identically. To *stage* a plugin is to validate and compile it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use coracle_contract::rows::Store;
use coracle_contract::{
    Digest, Environment, Fault, Image, Machine, MachineSpec, Machines, Pages, Schema, Source,
};
use sha2::{Digest as _, Sha256};

use crate::{Engine, Plugin, StageError};

/// Starts instances of one plugin, regardless of which plugin the log names.
#[derive(Debug)]
pub struct SolePlugin {
    engine: Arc<Engine>,
    bytes: Vec<u8>,
    /// The compiled plugin for each epoch.
    staged: Mutex<BTreeMap<u32, Plugin>>,
}

impl SolePlugin {
    /// Stages a plugin for the newest epoch. Other epochs are staged on demand.
    ///
    /// # Errors
    /// Returns a [`StageError`] if the plugin is invalid or cannot be compiled.
    pub fn stage(engine: Arc<Engine>, bytes: Vec<u8>) -> Result<Self, StageError> {
        let plugin = engine.stage(&bytes)?;
        let staged = BTreeMap::from([(engine.newest(), plugin)]);
        Ok(Self {
            engine,
            bytes,
            staged: Mutex::new(staged),
        })
    }

    fn staged_for(&self, spec: &MachineSpec) -> Result<Plugin, Fault> {
        self.engine.knows(spec)?;
        let mut staged = self.staged.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(plugin) = staged.get(&spec.epoch) {
            return Ok(plugin.clone());
        }
        let plugin = self.engine.stage_for(&self.bytes, spec.epoch);
        let plugin = plugin.map_err(|error| Fault::Host(error.to_string()))?;
        staged.insert(spec.epoch, plugin.clone());
        Ok(plugin)
    }
}

impl Machines for SolePlugin {
    fn has(&self, _: &Digest) -> bool {
        true
    }

    fn store(&self) -> Option<Arc<dyn Store>> {
        self.engine.store()
    }

    fn schema(&self, spec: &MachineSpec) -> Result<Option<Arc<Schema>>, Fault> {
        Ok(self.staged_for(spec)?.schema().cloned())
    }

    fn start(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let plugin = self.staged_for(spec)?;
        Ok(Box::new(plugin.start(spec, environment, source, slack)?))
    }

    fn start_again(
        &self,
        spec: &MachineSpec,
        environment: &Environment,
        source: Option<&mut dyn Source>,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        let plugin = self.staged_for(spec)?;
        Ok(Box::new(plugin.start_again(
            spec,
            environment,
            source,
            slack,
        )?))
    }

    fn fork(
        &self,
        spec: &MachineSpec,
        image: &dyn Image,
        slack: bool,
    ) -> Result<Box<dyn Machine>, Fault> {
        Ok(Box::new(self.staged_for(spec)?.fork(spec, image, slack)?))
    }

    fn load(
        &self,
        spec: &MachineSpec,
        outline: &[u8],
        pages: &mut dyn Pages,
    ) -> Result<Arc<dyn Image>, Fault> {
        if spec.plugin.0 != *Sha256::digest(&self.bytes) {
            return Err(Fault::Refused(
                "the state is an image of another plugin".into(),
            ));
        }
        self.staged_for(spec)?.load(spec, outline, pages)
    }
}
