//! Fuzzing entry points for the decoders of data stored by release 461fb13.

use coracle_contract::{Digest, Limits};
use coracle_driver::directory::ClusterMembers;
use coracle_proto::Configuration;

use super::encoding;

/// One sound input for each decoder, in the order of [`read`].
pub fn seeds() -> Vec<Vec<u8>> {
    fn behind(front: &[u8], value: &impl serde::Serialize) -> Vec<u8> {
        postcard::to_extend(value, front.to_vec()).expect("plain data")
    }
    let limits: [u64; 11] = Vec::from(Limits::default()).try_into().expect("eleven");
    let (plugin, config) = (Digest([7; 32]), vec![("a", "b")]);
    let spec = (plugin, &config, limits, "0.1.0", 1_u32);
    let configuration = Configuration::default().encode().to_vec();
    let length = (configuration.len() as u32).to_le_bytes();
    let header = (
        [9_u64, 1, 5],
        &configuration,
        [5_u64, 77],
        plugin,
        spec,
        0_u8,
        plugin,
        0_u8,
    );
    let fsm = (
        9_u64,
        plugin,
        plugin,
        &config,
        limits,
        vec![1_u64],
        [0_u8; 3],
    );
    let plugins = vec![(plugin, "kv", "1", 9_u64)];
    vec![
        [&[0; 41][..], &length, &configuration, &[0]].concat(),
        behind(&[&[2, 1][..], &[0; 40]].concat(), &spec),
        behind(&[1, 0, 0, 0], &header),
        behind(&[1, 1], &("kv", plugin, &config, limits, vec![1_u64])),
        behind(
            &[2],
            &(plugins, vec![("kv", fsm)], ClusterMembers::default()),
        ),
        vec![0; 16 + 32 + 3],
    ]
}

/// Which of the decoders take these bytes.
pub fn read(bytes: &[u8]) -> [bool; 6] {
    [
        encoding::state_record(1, bytes).is_some(),
        encoding::payload_with_spec(bytes).is_some(),
        encoding::header(bytes).is_some(),
        encoding::command(bytes).is_some(),
        encoding::state(bytes).is_some(),
        encoding::idempotency_record(bytes).is_some(),
    ]
}
