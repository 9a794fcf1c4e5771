//! Describes the table work of an upgrade, and what prevents a rollback after the new plugin has served calls.
//!
//! *Table work* is the conversion, indexing or deletion of tables that the new plugin requires. A *catalog* describes a
//! plugin's tables. There are two rollback options (`Way`): *code* gives the current state to the old plugin, and
//! *replay* reapplies the commands since the upgrade to the earlier state.

use coracle_client::{TableWork, Way, WayBack};
use coracle_contract::catalog::{Catalog, Job, Plan, rollback_outlook};
use coracle_contract::rows::RowsSummary;
use coracle_contract::{
    Digest, FILL_INDEXES, Method, MethodKind, ON_MEMBERS, ON_START, Schema, takes_answers,
};

/// The schemas before and after an upgrade.
#[derive(Debug, Clone, Copy)]
pub(super) struct UpgradeAnalysis<'a> {
    pub(super) old: Option<&'a Schema>,
    pub(super) new: Option<&'a Schema>,
}

impl<'a> UpgradeAnalysis<'a> {
    /// Predicts the losses and restrictions of a code rollback, given the catalogs of the old and the new plugin.
    pub(super) fn code(self, old: &Catalog, new: &Catalog) -> WayBack {
        let tables = rollback_outlook(old, new, self.old_declares_tables());
        let writes = tables
            .closed_by_writes
            .iter()
            .map(|reason| format!("a row is written: {reason}"));
        let values = tables
            .closed_by_values
            .iter()
            .map(|reason| format!("a row does not match the old schema: {reason}"));
        let timers = self.new_timers().filter(|method| !may_be_callback(method));
        let timers = timers.map(|method| {
            format!(
                "the pending timers of `{}` are dropped, so a probation does not roll back while such a timer is \
                 pending",
                method.name
            )
        });
        let mut way = WayBack::new(Way::Code, None);
        way.closes_when = writes
            .chain(values)
            .chain(self.missing_callback_reasons())
            .collect();
        way.losses = tables.losses.into_iter().chain(timers).collect();
        way.losses.extend(self.new_parameter_losses());
        way
    }

    /// Predicts the restrictions of a rollback by replay. Rows do not matter, because the replay starts from the old
    /// rows.
    pub(super) fn replay(self, is_linked: bool) -> WayBack {
        let mut way = WayBack::new(Way::Replay, None);
        way.closes_when.extend(self.missing_callback_reasons());
        if is_linked || !way.closes_when.is_empty() {
            way.closes_when.push(
                "the new plugin sends or answers a message differently from the old plugin"
                    .to_owned(),
            );
        }
        way
    }

    /// Lists the tables that a plan converts, indexes or deletes.
    pub(super) fn table_work(self, plan: &Plan, stored: &RowsSummary) -> Vec<TableWork> {
        let work = |table: &str, rows, actions| {
            let mut work = TableWork::default();
            (work.table, work.rows, work.actions) = (table.to_owned(), rows, actions);
            work
        };
        let jobs = plan
            .jobs
            .iter()
            .map(|job| work(&job.table.name, job.rows, self.actions(job)));
        let deleted = stored
            .visible()
            .filter(|table| plan.deleted.contains(&table.name));
        jobs.chain(deleted.map(|table| work(&table.name, table.rows(), vec!["delete".to_owned()])))
            .collect()
    }

    fn actions(self, job: &Job) -> Vec<String> {
        let indexes = job.built_indexes().map(|(_, index)| {
            let kind = if index.unique {
                "unique index"
            } else {
                "index"
            };
            format!("build the {kind} `{}`", index.name)
        });
        // The SDKs of release 0.3.0 applied defaults on each read, and did not record them.
        let warning = match self.old_declares_tables() {
            true => "",
            false => {
                " (warning: if the running plugin has this field, check that both defaults are equal)"
            }
        };
        let defaults = job
            .defaulted_fields
            .iter()
            .map(|field| format!("store the default of `{field}`{warning}"));
        let rows = job.rewrites.then(|| "convert the rows".to_owned());
        let renamed = job
            .renamed_fields
            .iter()
            .map(|(old, new)| format!("rename `{old}` to `{new}`"));
        let removed = job
            .removed_fields
            .iter()
            .map(|field| format!("remove `{field}`"));
        let added = job
            .added_fields
            .iter()
            .map(|field| format!("add `{field}`"));
        let fields = defaults.chain(renamed).chain(removed).chain(added);
        rows.into_iter().chain(indexes).chain(fields).collect()
    }

    fn old_declares_tables(self) -> bool {
        self.old.is_some_and(|schema| schema.tables.is_some())
    }

    fn missing_callback_reasons(self) -> impl Iterator<Item = String> {
        self.new_timers()
            .filter(|method| may_be_callback(method))
            .map(|method| {
                format!(
                    "an answer is pending: the old plugin has no callback `{}`",
                    method.name
                )
            })
    }

    /// Describes the parameters that the new plugin adds to the old plugin's timer methods.
    fn new_parameter_losses(self) -> impl Iterator<Item = String> {
        let methods = self.new.into_iter().flat_map(|schema| &schema.methods);
        let timers =
            methods.filter(|method| method.kind == MethodKind::Timer && method.name != ON_MEMBERS);
        timers.filter_map(move |method| {
            let known = self.old?.method(method.name.as_bytes())?.params.as_ref()?;
            let mut params = method.params.iter().flatten();
            let added = params.find(|param| known.iter().all(|old| old.name != param.name))?;
            Some(format!(
                "pending calls of `{}` with the argument `{}` fail and stay dormant",
                method.name, added.name
            ))
        })
    }

    /// The author's timer methods that only the new plugin has.
    fn new_timers(self) -> impl Iterator<Item = &'a Method> {
        let methods = self.new.into_iter().flat_map(|schema| &schema.methods);
        methods.filter(move |method| {
            method.kind == MethodKind::Timer
                && ![ON_START, ON_MEMBERS, FILL_INDEXES].contains(&method.name.as_str())
                // `takes_answers` checks whether the old plugin has a timer method of this name.
                && !takes_answers(self.old, method.name.as_bytes())
        })
    }
}

/// Returns true if the method can take the argument `answer`, in which the host passes a message's outcome.
fn may_be_callback(method: &Method) -> bool {
    method
        .params
        .as_ref()
        .is_none_or(|params| params.iter().any(|param| param.name == "answer"))
}

/// The catalog that follows from a plugin's declaration, if the plugin has one.
pub(super) fn declared_catalog(plugin: Digest, schema: Option<&Schema>) -> Option<Catalog> {
    let plan = Plan::new(
        Catalog::default(),
        &RowsSummary::default(),
        schema?.tables.as_ref()?,
        plugin,
        false,
    );
    Some(plan.ok()?.new)
}

/// The row fields and tables that the plan of a rollback drops, such as `orders[*].total` and `carts[*]`.
pub(super) fn dropped_from_rows(plan: &Plan) -> Vec<String> {
    let fields = plan.jobs.iter().flat_map(|job| {
        let paths = job
            .dropped_fields
            .iter()
            .map(|field| field.strip_prefix("row").unwrap_or(field));
        paths.map(|path| format!("{}[*]{path}", job.table.name))
    });
    let tables = plan
        .deleted
        .iter()
        .filter(|name| plan.old.key_parts(name).is_some());
    fields
        .chain(tables.map(|table| format!("{table}[*]")))
        .collect()
}
