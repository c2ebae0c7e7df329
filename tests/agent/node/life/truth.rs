//! The true fees and funds of a life, from btcd's copy of the chain.

use super::triangle::{Triangle, US};
use debal_nodes::lnd::{list, number, text};
use serde_json::Value;
use std::collections::BTreeSet;

const ANCHOR_SAT: i64 = 330;

fn sat(output: &Value) -> i64 {
    (output["value"].as_f64().unwrap() * 1e8).round() as i64
}

impl Triangle {
    /// The inputs less the outputs. An anchor is a cost of the opener, and a gain of its sweeper.
    pub fn fee_msat(&self, txid: &str) -> i64 {
        let read = |txid: &str| self.chain(&["getrawtransaction", txid, "1"]);
        let transaction = read(txid);
        let spent = |input| sat(&read(text(input, "txid"))["vout"][number(input, "vout") as usize]);
        let inputs = list(&transaction, "vin").map(spent).filter(|sat| *sat != ANCHOR_SAT);
        let outputs = list(&transaction, "vout").map(sat).filter(|sat| *sat != ANCHOR_SAT);
        (inputs.sum::<i64>() - outputs.sum::<i64>()) * 1_000
    }

    /// The confirmed transactions that change our wallet.
    pub fn wallet_transactions(&self) -> BTreeSet<String> {
        let listed = self.get(US, "/v1/transactions");
        let confirmed =
            list(&listed, "transactions").filter(|it| number(it, "num_confirmations") > 0);
        confirmed.map(|transaction| text(transaction, "tx_hash").to_owned()).collect()
    }

    /// The fees of the closes of channels that we opened, and of all our sweeps. `others` are the
    /// wallet's transactions that are neither.
    pub fn closing_fees_msat(&self, others: &BTreeSet<String>) -> i64 {
        let mut paid = &self.wallet_transactions() - others;
        for close in list(&self.get(US, "/v1/channels/closed"), "channels") {
            let txid = text(close, "closing_tx_hash").to_owned();
            if close["open_initiator"] == "INITIATOR_LOCAL" {
                paid.insert(txid);
            } else {
                paid.remove(&txid);
            }
        }
        paid.iter().map(|txid| self.fee_msat(txid)).sum()
    }

    /// The value of our unspent outputs.
    pub fn wallet_msat(&self) -> i64 {
        let listed = self.get(US, "/v1/utxos?min_confs=1&max_confs=999999");
        let value_sat = |utxo: &Value| {
            let (point, index) = (&utxo["outpoint"], number(&utxo["outpoint"], "output_index"));
            sat(&self.chain(&["gettxout", text(point, "txid_str"), &index.to_string()]))
        };
        list(&listed, "utxos").map(value_sat).sum::<i64>() * 1_000
    }
}
