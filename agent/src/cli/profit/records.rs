//! Builds the rows of `debal profit --json` and `--csv`. Scripts rely on their fields and on the
//! column order.

use super::{ChannelLine, Report};
use crate::books::Part;
use crate::books::closing::Finding;
use crate::books::payback::Paybacks;
use crate::books::totals::Totals;
use crate::cli::report::Record;
use crate::clock;
use serde_json::{Value, json};

/// The balance that rebalances have bought, how much of it forwards have sold, and the unsold
/// stock, each with its price. DEBAL's rebalances and those of other tools are listed separately.
fn payback_fields(paybacks: &Paybacks) -> Record {
    let Paybacks { debal, other_tools } = paybacks;
    vec![
        ("debal bought msat", json!(debal.bought)),
        ("debal cost msat", json!(debal.cost)),
        ("debal sold msat", json!(debal.sold)),
        ("debal sold for msat", json!(debal.sold_for)),
        ("debal stock msat", json!(debal.stock)),
        ("debal stock cost msat", json!(debal.stock_cost)),
        ("other bought msat", json!(other_tools.bought)),
        ("other cost msat", json!(other_tools.cost)),
        ("other sold msat", json!(other_tools.sold)),
        ("other sold for msat", json!(other_tools.sold_for)),
        ("other stock msat", json!(other_tools.stock)),
        ("other stock cost msat", json!(other_tools.stock_cost)),
    ]
}

impl Report {
    /// A value that is `null` if its part of the node's records has never been read.
    fn known(&self, part: Part, value: impl Into<Value>) -> Value {
        if self.knows(part) { value.into() } else { Value::Null }
    }

    fn totals_record(&self, totals: &Totals) -> Record {
        // Total cost divided by daily earnings.
        let payback_days = totals.spent.saturating_mul(self.days().cast_signed());
        let payback_days = payback_days.checked_div(totals.earned).filter(|_| totals.spent > 0);

        // An opening fee of which nothing is known is `null`, and not 0.
        let opening_msat =
            (totals.opening != 0 || !totals.is_opening_incomplete).then_some(totals.opening);

        vec![
            ("sold sat", json!(totals.forwarded / 1_000)),
            ("earned msat", json!(totals.earned)),
            ("refilled sat", json!(totals.rebalanced / 1_000)),
            ("spent msat", json!(totals.spent)),
            ("net msat", json!(totals.earned.saturating_sub(totals.spent))),
            ("paid back in days", json!(payback_days)),
            ("other rebalances msat", self.known(Part::Payments, totals.other_rebalances)),
            ("opening fee msat", self.known(Part::Chain, opening_msat)),
            ("closing fee msat", self.known(Part::Chain, totals.closing)),
            ("closing fee incomplete", self.known(Part::Chain, totals.is_closing_incomplete)),
            ("other onchain fees msat", self.known(Part::Chain, totals.wallet)),
            ("lease earned msat", self.known(Part::Chain, totals.leases_earned)),
            ("lease paid msat", self.known(Part::Chain, totals.leases_paid)),
            ("net after costs msat", json!(totals.net())),
        ]
    }

    /// The sum of the unexplained changes of the funds that belong to a row; `null` if the period
    /// was not checked against the node's funds.
    fn unexplained_record(&self, belongs: impl Fn(&Finding) -> bool) -> Record {
        let sum_msat = self.closing.as_ref().map(|closing| {
            let findings = closing.findings.iter().filter(|finding| belongs(finding));
            findings.map(|finding| finding.amount_msat).fold(0, i64::saturating_add)
        });
        vec![("unexplained msat", json!(sum_msat))]
    }

    /// Further totals. They come near the end of a row, so that the columns before them keep the
    /// positions on which scripts rely.
    fn later_totals_record(&self, totals: &Totals) -> Record {
        let if_swaps_known = |value: i64| json!(self.books.knows_swaps().then_some(value));
        vec![
            ("payment fees msat", self.known(Part::Payments, totals.payment_fees)),
            ("swap cost msat", if_swaps_known(totals.swaps)),
            ("swaps of unknown cost", if_swaps_known(totals.unknown_swaps)),
            ("net after swaps msat", if_swaps_known(totals.net())),
            ("sold msat", json!(totals.forwarded)),
            ("refilled msat", json!(totals.rebalanced)),
            ("opening fee incomplete", self.known(Part::Chain, totals.is_opening_incomplete)),
            ("lost onchain msat", self.known(Part::Chain, totals.lost)),
        ]
    }

    /// The payback fields. Those of other tools are `null` until the node's payments have been
    /// read.
    fn paybacks_record(&self, paybacks: &Paybacks) -> Record {
        let mut record = payback_fields(paybacks);
        for (_, value) in record.iter_mut().filter(|(name, _)| name.starts_with("other")) {
            *value = self.known(Part::Payments, value.take());
        }
        record
    }

    pub(super) fn channel_record(&self, line: &ChannelLine) -> Record {
        let returns = vec![
            ("alias", json!(line.alias)),
            ("closed", json!(line.is_closed)),
            ("capital msat", json!(line.returns.capital.mean_msat())),
            ("incoming fees msat", json!(line.returns.incoming_fees_msat)),
            ("yield ppm", json!(line.returns.yield_ppm())),
        ];
        let channel = vec![("channel", json!(line.channel))];
        let paybacks = self.paybacks_record(&line.returns.paybacks);
        let later_totals = self.later_totals_record(&line.totals);
        let unexplained = self.unexplained_record(|finding| finding.channel == line.channel);
        [channel, self.totals_record(&line.totals), returns, paybacks, later_totals, unexplained]
            .concat()
    }

    pub(super) fn month_record(&self, month: &str, totals: &Totals) -> Record {
        let mut record = [vec![("month", json!(month))], self.totals_record(totals)].concat();
        record.retain(|(name, _)| *name != "paid back in days");
        record.extend(self.later_totals_record(totals));

        let is_in_month = |finding: &Finding| clock::date(finding.until_unix_ms).starts_with(month);
        record.extend(self.unexplained_record(is_in_month));

        let span_ms = self.month_span_ms(month);
        record.extend([
            ("since", json!(span_ms.as_ref().map(|span| clock::date_time(*span.start())))),
            ("until", json!(span_ms.map(|span| clock::date_time(*span.end())))),
            ("cut", json!(self.is_month_cut(month))),
        ]);
        record
    }

    pub(super) fn node_record(&self) -> Record {
        let period = vec![
            ("since", json!(clock::date_time(self.period.start))),
            ("until", json!(clock::date_time(self.last_ms()))),
        ];
        let returns = vec![
            ("capital msat", json!(self.returns.capital.mean_msat())),
            ("yield ppm", json!(self.returns.capital.yield_ppm(self.returns.fees_msat))),
            ("net yield ppm", json!(self.net_yield_ppm())),
        ];
        let totals = self.totals_record(&self.statement.node);
        let paybacks = self.paybacks_record(&self.returns.paybacks);
        let missing = vec![("missing", json!(self.gaps()))];
        let later_totals = self.later_totals_record(&self.statement.node);
        [period, totals, returns, paybacks, missing, later_totals, self.closing_record()].concat()
    }
}
