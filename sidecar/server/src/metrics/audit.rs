//! Counts the lines of the audit log.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;

/// A kind of audit line. Classes are limited and counted separately, so that a flood of one drops no line of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AuditClass {
    /// Only an administrator or the member itself can cause it.
    Admin,
    /// A range delete.
    Delete,
    /// A write under `--audit-write-prefix`.
    Write,
    Denied,
}

impl AuditClass {
    pub(crate) const ALL: [Self; 4] = [Self::Admin, Self::Delete, Self::Write, Self::Denied];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Admin => "admin",
            Self::Delete => "delete",
            Self::Write => "write",
            Self::Denied => "denied",
        }
    }
}

type Label = [(&'static str, &'static str); 1];

/// A clone has the same counters.
#[derive(Clone, Debug, Default)]
pub(crate) struct AuditMetrics {
    written: Family<Label, Counter>,
    dropped: Family<Label, Counter>,
}

impl AuditMetrics {
    pub(super) fn register(&self, to: &mut Registry) {
        to.register("audit_lines", "Lines written to the audit log, by class", self.written.clone());
        to.register(
            "audit_dropped_lines",
            "Lines missing from the audit log, by class",
            self.dropped.clone(),
        );
        // A series must begin at 0, or an alert misses its first increase.
        for class in AuditClass::ALL {
            drop([self.written(class), self.dropped(class)]);
        }
    }

    pub(crate) fn written(&self, class: AuditClass) -> Counter {
        self.written.get_or_create(&[("class", class.label())]).clone()
    }

    pub(crate) fn dropped(&self, class: AuditClass) -> Counter {
        self.dropped.get_or_create(&[("class", class.label())]).clone()
    }
}
