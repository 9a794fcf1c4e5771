//! A filter that names a module as 0.2.0 did selects its lines, and they show that name.

use coracle_it::{Cluster, eventually};

#[test]
fn the_modules_of_the_node_keep_their_names_in_filters_and_in_both_formats() {
    for (format, name) in [
        ("text", " coracle::server::"),
        ("json", r#""target":"coracle::server::"#),
    ] {
        let mut cluster = Cluster::init(1);
        let filter = ("CORACLE_LOG", "off,coracle::server=info");
        cluster.start_node_with(1, &[filter, ("CORACLE_LOG_FORMAT", format)]);
        eventually("a line of the server", || {
            let log = cluster.log(1);
            log.contains(name).then_some(()).ok_or(log)
        });
    }
}
