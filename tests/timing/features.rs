//! Uses each feature of one program once, through the commands, the dashboard and the metrics.

use crate::Measurement;
use crate::common::{Agent, free_address, log_in, post};
use crate::meter::{self, Usage};
use debal_tests::lnd_fake::{Fake, chan_id};
use debal_types::ChannelId;
use serde_json::json;
use std::io::Write;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

const PASSWORD: &str = "a long password";
const RULES: &str = "[default]\nstrategy = proportional\nmin_fee_ppm = 100\nmax_fee_ppm = 900\n";
const IDLE: Duration = Duration::from_secs(20);
/// Short work is repeated, because the clock has ticks of 10 ms.
const REPEATS: u32 = 5;

struct Run {
    agent: Agent,
    dashboard: SocketAddr,
    measurements: Vec<Measurement>,
}

impl Run {
    fn add(&mut self, feature: &'static str, usage: Usage) {
        self.measurements.push(Measurement { feature, usage });
    }

    fn commands_without_agent(&mut self, lnd: &Fake) {
        let access = format!("--grpc {} --lnddir . --macaroon debal.macaroon", lnd.grpc());
        for (feature, line) in [
            ("profit, first", "profit --days 365"),
            ("profit", "profit --days 365"),
            ("profit --csv", "profit --days 365 --csv"),
            ("advise", "advise"),
            ("rebalance --dry-run", "rebalance --to-half --max-ppm 500 --dry-run"),
            ("fees snapshot", "fees snapshot"),
            ("fees apply --dry-run", "fees apply --dry-run -c rules.conf --history job.db"),
        ] {
            let mut command = self.agent.command();
            command.env_remove("DEBAL_DATA_DIR").args(line.split(' ')).args(access.split(' '));
            self.add(feature, meter::of_command(&mut command, 1));
        }
    }

    fn passes(&mut self, lnd: &Fake) {
        let agent = &mut self.agent;
        agent.text("init");
        let node = format!("lightning.grpc {} lightning.lnddir .", lnd.grpc());
        let policy = "rebalancing.mode suggest fees.rules learned-fees.conf";
        agent.text(&format!("set {node} {policy}"));
        let listen = format!("web.listen={}", self.dashboard);
        agent.start_with(&[&listen, &format!("web.password={PASSWORD}")]);

        let passed_ms = |status: &serde_json::Value| status["looked_unix_ms"].as_u64();
        agent.until("status", |status| passed_ms(status).is_some());
        let first_start = meter::since_start(agent);
        self.add("agent, first start", first_start);

        // A changed setting starts a pass. The first of these still fills caches.
        let pass = |kappa: &str| {
            let before_ms = passed_ms(&self.agent.status());
            meter::of_agent(&self.agent, || {
                self.agent.text(&["set", "policy.kappa", kappa]);
                std::thread::sleep(Duration::from_secs(2));
                self.agent.until("status", |status| passed_ms(status) > before_ms);
            })
        };
        pass("0.11");
        let usage = pass("0.12");
        self.add("agent, a pass", usage);
    }

    fn idle_minute(&mut self, feature: &'static str) {
        let usage = meter::of_agent(&self.agent, || std::thread::sleep(IDLE));
        self.add(feature, Usage { cpu_s: usage.cpu_s * 60.0 / IDLE.as_secs_f64(), ..usage });
    }

    /// A command's time includes what it costs the agent.
    fn commands_beside_agent(&mut self, channel: &str) {
        let why = format!("why {channel}");
        for (feature, line, runs) in [
            ("status", "status", REPEATS),
            ("why", why.as_str(), REPEATS),
            ("limits", "limits", REPEATS),
            ("doctor", "doctor", 1),
            ("forwards --csv", "forwards --days 365 --csv", 1),
        ] {
            let mut own = Usage::default();
            let of_agent = meter::of_agent(&self.agent, || {
                own = meter::of_command(self.agent.command().args(line.split(' ')), runs);
            });
            self.add(feature, Usage { cpu_s: own.cpu_s + of_agent.cpu_s / f64::from(runs), ..own });
        }
    }

    fn dashboard_and_metrics(&mut self, channel: &str) {
        let scrapes = meter::of_agent(&self.agent, || {
            (0..REPEATS).for_each(|_| assert!(self.agent.metrics().contains("debal_")));
        });
        self.add("metrics", Usage { cpu_s: scrapes.cpu_s / f64::from(REPEATS), ..scrapes });

        let cookie = log_in(self.dashboard, PASSWORD);
        let overview = json!([
            { "op": "status" }, { "op": "money", "days": 365 }, { "op": "returns", "days": 365 },
            { "op": "fee_changes" }, { "op": "settings" },
        ]);
        let details = json!([
            { "op": "why", "channel": channel },
            { "op": "channel_timeline", "channel": channel, "days": 365 },
        ]);
        for (feature, requests) in
            [("dashboard, a year", overview), ("dashboard, channel", details)]
        {
            let usage = meter::of_agent(&self.agent, || {
                let response = post(self.dashboard, "ask", &cookie, &requests.to_string());
                assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            });
            self.add(feature, usage);
        }

        let host = self.dashboard;
        let mut stream = TcpStream::connect(host).unwrap();
        write!(stream, "GET /api/live HTTP/1.1\r\nHost: {host}\r\nCookie: {cookie}\r\n\r\n")
            .unwrap();
        let reader = std::thread::spawn(move || std::io::copy(&mut stream, &mut std::io::sink()));
        std::thread::sleep(Duration::from_secs(3));
        self.idle_minute("open page, a minute");

        assert!(!reader.is_finished(), "the stream has ended");
    }
}

pub(crate) fn measure(program: &Path, lnd: &Fake) -> Vec<Measurement> {
    let mut agent = Agent::with_limit(Duration::from_mins(10));
    agent.program = program.to_owned();
    agent.write("tls.cert", lnd.certificate_pem());
    agent.write("rules.conf", RULES);
    std::fs::write(agent.path("debal.macaroon"), lnd.admin_macaroon()).unwrap();

    let channel = ChannelId(chan_id(0)).to_string();
    let mut run = Run { agent, dashboard: free_address(), measurements: Vec::new() };
    run.commands_without_agent(lnd);
    run.passes(lnd);
    run.idle_minute("agent, an idle minute");
    run.commands_beside_agent(&channel);
    run.dashboard_and_metrics(&channel);
    run.measurements
}
