//! The metrics of a singleton's wrapper. They are made from its report at each scrape, so a wrapper that is down has no stale series.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use outrigger_settings::files::{Cause, Metrics as Measured, Report, WAIT_BOUNDS_MICROS, Waits};
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::One;

/// The metrics in the OpenMetrics format, without its end mark. `report` is `None` if the wrapper has not responded.
pub(crate) fn render_wrapper(report: Option<&Report>) -> String {
    let (all, mut registry) = (WrapperMetrics::default(), Registry::with_prefix("outrigger"));
    all.wrapper_up.set(report.is_some().into());
    registry.register(
        "singleton_wrapper_up",
        "1 if a singleton's wrapper has responded to this scrape; the other `singleton` series need that, and stored files",
        all.wrapper_up.clone(),
    );
    if let Some(report) = report
        && let Some(measured) = &report.metrics
    {
        let all = WrapperMetrics { output_waits: WaitHistogram(measured.waits.clone()), ..all };
        all.register_state(&mut registry, report, measured);
        all.register_work(&mut registry, measured);
    }
    let mut text = String::new();
    match prometheus_client::encoding::text::encode_registry(&mut text, &registry) {
        Ok(()) => text,
        // Half a metric would make the scraper refuse the member's metrics too.
        Err(_) => String::new(),
    }
}

#[derive(Debug, Default)]
struct WrapperMetrics {
    wrapper_up: Gauge,
    wrapper_leads: Gauge,
    files_blocked: Gauge,
    wrapper_unfit: Gauge,
    standby_lag: Gauge<f64, AtomicU64>,
    longest_wait: Gauge<f64, AtomicU64>,
    output_waits: WaitHistogram,
    cuts: Counter,
    cut_bytes: Counter,
    cut_pauses: Counter,
    full_comparisons: Family<One, Counter>,
    compared_bytes: Family<One, Counter>,
}

impl WrapperMetrics {
    fn register_state(&self, to: &mut Registry, report: &Report, measured: &Measured) {
        self.wrapper_leads.set((report.token != 0).into());
        self.files_blocked.set(report.blocked.is_some().into());
        self.wrapper_unfit.set(report.unfit.is_some().into());
        self.longest_wait.set(seconds(measured.longest_wait_micros));
        to.register(
            "singleton_is_leader",
            "1 if this pod leads the singleton's election",
            self.wrapper_leads.clone(),
        );
        to.register(
            "singleton_files_blocked",
            "1 while the program's responses or its start wait for its files",
            self.files_blocked.clone(),
        );
        to.register(
            "singleton_unfit",
            "1 while this pod stays out of the election because it could not serve the files",
            self.wrapper_unfit.clone(),
        );
        to.register(
            "singleton_output_wait_seconds",
            "Time that the program's output has waited for its files to be stored; the first bucket has what passed at once",
            self.output_waits.clone(),
        );
        to.register(
            "singleton_output_longest_wait_seconds",
            "How long the oldest output that waits now has done so",
            self.longest_wait.clone(),
        );
        if let Some(micros) = measured.lag_micros {
            self.standby_lag.set(seconds(micros));
            to.register(
                "singleton_standby_lag_seconds",
                "Time since this pod last knew that it had the latest stored files; standbys only",
                self.standby_lag.clone(),
            );
        }
    }

    fn register_work(&self, to: &mut Registry, measured: &Measured) {
        self.cuts.inc_by(measured.cuts);
        self.cut_bytes.inc_by(measured.cut_bytes);
        self.cut_pauses.inc_by(measured.pauses);
        for cause in Cause::ALL.map(Cause::name) {
            let compared = measured.comparisons.get(cause).copied().unwrap_or_default();
            let labels = [("cause", cause.to_owned())];
            self.full_comparisons.get_or_create(&labels).inc_by(compared.count);
            self.compared_bytes.get_or_create(&labels).inc_by(compared.bytes);
        }
        to.register(
            "singleton_files_cuts",
            "Cuts that stored a change; a cut is the state of the files at one moment",
            self.cuts.clone(),
        );
        to.register("singleton_files_cut_bytes", "Changed bytes in those cuts", self.cut_bytes.clone());
        to.register(
            "singleton_files_pauses",
            "Times that the program was paused for a cut",
            self.cut_pauses.clone(),
        );
        to.register(
            "singleton_files_comparisons",
            "Files that were read in full to find their changes, by cause",
            self.full_comparisons.clone(),
        );
        to.register(
            "singleton_files_compared_bytes",
            "Size of the files that were read in full, by cause",
            self.compared_bytes.clone(),
        );
    }
}

/// A histogram that the wrapper has counted. The library's own type can only count single samples.
#[derive(Clone, Debug, Default)]
struct WaitHistogram(Waits);

impl EncodeMetric for WaitHistogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let Waits { counts, sum_micros } = self.0;
        // The counts come from the program's container, and the library adds them up without a check.
        let count = counts.into_iter().try_fold(0, u64::checked_add).ok_or(std::fmt::Error)?;
        let bounds = WAIT_BOUNDS_MICROS.into_iter().map(seconds).chain([f64::INFINITY]);
        let buckets = Vec::from_iter(bounds.zip(counts));
        encoder.encode_histogram::<NoLabelSet>(seconds(sum_micros), count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Histogram
    }
}

fn seconds(micros: u64) -> f64 {
    Duration::from_micros(micros).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use outrigger_settings::files::Comparisons;

    use super::*;

    fn samples(report: &Report) -> Vec<String> {
        let text = render_wrapper(Some(report));
        assert!(!text.contains("# EOF"), "{text}");
        text.lines().filter_map(|line| line.strip_prefix("outrigger_singleton_")).map(str::to_owned).collect()
    }

    #[test]
    fn a_leader_has_a_cumulative_histogram_and_every_cause() {
        let mut measured =
            Measured { longest_wait_micros: 1_500_000, cuts: 2, cut_bytes: 9, ..Measured::default() };
        for millis in [0, 0, 500, 60_000] {
            measured.waits.add(Duration::from_millis(millis));
        }
        measured.comparisons.insert("mapped".to_owned(), Comparisons { count: 3, bytes: 4096 });
        let found = samples(&Report { token: 7, metrics: Some(measured), ..Report::default() });
        for line in [
            "wrapper_up 1",
            "is_leader 1",
            "unfit 0",
            "files_blocked 0",
            "output_longest_wait_seconds 1.5",
            "output_wait_seconds_bucket{le=\"0.0\"} 2",
            "output_wait_seconds_bucket{le=\"0.25\"} 2",
            "output_wait_seconds_bucket{le=\"30.0\"} 3",
            "output_wait_seconds_bucket{le=\"+Inf\"} 4",
            "output_wait_seconds_count 4",
            "output_wait_seconds_sum 60.5",
            "files_cuts_total 2",
            "files_cut_bytes_total 9",
            "files_pauses_total 0",
            "files_comparisons_total{cause=\"mapped\"} 3",
            "files_compared_bytes_total{cause=\"mapped\"} 4096",
            "files_compared_bytes_total{cause=\"unknown\"} 0",
        ] {
            assert!(found.iter().any(|sample| sample == line), "{line} is missing from {found:#?}");
        }
        assert!(!found.iter().any(|sample| sample.starts_with("standby_lag")), "{found:#?}");
    }

    #[test]
    fn a_standby_has_its_lag() {
        let metrics = Some(Measured { lag_micros: Some(250_000), ..Measured::default() });
        let found = samples(&Report { unfit: Some("no watches".to_owned()), metrics, ..Report::default() });
        for line in ["is_leader 0", "unfit 1", "standby_lag_seconds 0.25"] {
            assert!(found.iter().any(|sample| sample == line), "{line} is missing from {found:#?}");
        }
    }

    #[test]
    fn a_wrapper_without_files_is_only_up() {
        assert_eq!(samples(&Report::default()), ["wrapper_up 1"]);
    }

    #[test]
    fn counts_that_overflow_give_no_metrics() {
        let mut measured = Measured::default();
        measured.waits.counts.fill(u64::MAX);
        assert_eq!(render_wrapper(Some(&Report { metrics: Some(measured), ..Report::default() })), "");
    }
}
