//! Scripts and configuration files of other rebalancers, through `debal import`.
#![no_main]

use std::sync::LazyLock;
use tempfile::NamedTempFile;

const SEEDS: [&str; 8] = [
    "0 * * * * /opt/rebalance.py -f 757806x673x1 -t -1 -a 200000 --fee-limit 50 --lnddir ~/.lnd -A",
    "P=300\nC=(800000x1x1 800000x2x1)\nfor c in \"${C[@]}\"; do\n [ -f a ] && \
     rebalance.py --to $c --fee-ppm-limit=$P -p 50 --min-local 5 --fee-factor 1.5 2>&1\ndone",
    "alias r='regolancer --perc 40'\nout=$(r --amount 5 --to 800000x1x1)\nsh -c \"r `x`\"",
    "connect = \"10.0.0.2\"\necon_ratio = 0.4\namount = 10000\npfrom = 40\nto = [\"800000x1x1\"]",
    "lightning-cli sling-job -k scid=800000x1x1 direction=pull amount=100000 maxppm=300 \
     outppm=0 target=0.5 maxhops=4 candidates='[\"800000x2x1\"]'",
    "sling-maxhops=6\nsling-depleteuptopercent=0.2\nsling-candidates-min-age=5",
    "[{\"model\": \"gui.localsettings\", \"pk\": \"AR-MaxFeeRate\", \"fields\": {\"value\": \"500\"}}, \
     {\"model\": \"gui.channels\", \"pk\": \"821913529170526209\", \"fields\": {\"is_open\": true, \
     \"auto_rebalance\": true, \"ar_max_cost\": 65, \"ar_in_target\": 90, \"ar_out_target\": 75, \
     \"ar_amt_target\": 50000, \"local_fee_rate\": 400, \"capacity\": 2000000}}]",
    "AR-Enabled,1\nAR-MaxCost%,65\nAR-Target%,3",
];

static FILE: LazyLock<NamedTempFile> = LazyLock::new(|| NamedTempFile::new().unwrap());

fn run(input: &[u8]) {
    std::fs::write(FILE.path(), input).unwrap();
    let words = [FILE.path().display().to_string()];
    let code = debal::import::run(&words, &mut std::io::sink(), &mut std::io::sink());
    assert!(matches!(code, 0 | 3));
}

libfuzzer_sys::fuzz_target!(init: debal_fuzz::seed("import", SEEDS), |input: &[u8]| run(input));
