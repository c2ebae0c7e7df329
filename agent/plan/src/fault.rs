//! The error of a subcommand, with the parts of the input that have caused it.

use crate::solver::document::Value;
use crate::solver::network::{InputError, Network};
use crate::solver::plan::{Diagnosis, PlanError};

/// The exit code of a run that failed although its input is valid.
const EXIT_FAILED: u8 = 1;
/// The exit code for invalid or infeasible input.
pub const EXIT_INVALID: u8 = 3;

#[derive(Debug)]
pub struct Fault {
    /// The exit code.
    pub code: u8,
    /// A stable name that scripts can match.
    pub kind: &'static str,
    pub message: String,
    /// The parts of the input that caused the failure: tables with a `field`, `place` or `edge`.
    pub blame: Vec<Value>,
    /// The diagnosis of an infeasible problem.
    pub detail: Option<Value>,
}

impl Fault {
    /// A failure that the input did not cause.
    pub fn failed(message: impl Into<String>) -> Fault {
        Fault { code: EXIT_FAILED, ..Fault::invalid("failed", message) }
    }

    /// A failure that is caused by invalid or infeasible input.
    pub fn invalid(kind: &'static str, message: impl Into<String>) -> Fault {
        let message = message.into();
        Fault { code: EXIT_INVALID, kind, message, blame: Vec::new(), detail: None }
    }

    pub fn blaming(mut self, cause: Value) -> Fault {
        self.blame.push(cause);
        self
    }

    /// Names the field of a file, or the option, that caused the failure.
    pub fn blaming_field(self, field: &str) -> Fault {
        self.blaming(Value::table([("field", Value::text(field))]))
    }

    pub fn from_plan(error: &PlanError, network: &Network) -> Fault {
        match error {
            PlanError::Input(input) => Fault::from(input.clone()),
            PlanError::Stopped => Fault { kind: "stopped", ..Fault::failed(error.to_string()) },
            PlanError::Infeasible(diagnosis) => infeasible(diagnosis, network),
        }
    }

    /// The documented form: `{"error":{"kind":...,"message":...,"blame":[...]}}`.
    pub fn to_json(&self) -> Value {
        let mut entries = vec![
            ("kind".to_owned(), Value::text(self.kind)),
            ("message".to_owned(), Value::text(&self.message)),
            ("blame".to_owned(), Value::List(self.blame.clone())),
        ];
        if let Some(detail) = &self.detail {
            entries.push(("detail".to_owned(), detail.clone()));
        }
        Value::table([("error", Value::Table(entries))])
    }
}

impl From<Fault> for debal_text::Failure {
    fn from(fault: Fault) -> Self {
        let document = Some(fault.to_json().to_string().into());
        Self { code: fault.code, kind: fault.kind.into(), message: fault.message, document }
    }
}

impl From<InputError> for Fault {
    fn from(error: InputError) -> Fault {
        let failure = Fault::invalid(error.kind(), error.to_string());
        match error.field() {
            Some(field) => failure.blaming_field(field),
            None => failure,
        }
    }
}

impl From<crate::topology::InputError> for Fault {
    fn from(error: crate::topology::InputError) -> Fault {
        Fault::invalid("invalid_graph", error.to_string()).blaming(Value::table([
            ("file", Value::text(&error.file)),
            ("field", Value::text(&error.place)),
        ]))
    }
}

/// The fields of an infeasibility diagnosis that the test vectors compare: the places (nodes of the
/// network) whose surplus or deficit has no route, and the amount that cannot be moved.
pub fn detail(diagnosis: &Diagnosis, network: &Network) -> Value {
    let names = |places: &[u32]| {
        Value::List(places.iter().map(|&place| Value::text(network.name(place))).collect())
    };
    Value::table([
        ("stranded_sources", names(&diagnosis.stranded_sources)),
        ("unreachable_sinks", names(&diagnosis.unreachable_sinks)),
        ("shortfall", Value::text(diagnosis.shortfall)),
    ])
}

fn infeasible(diagnosis: &Diagnosis, network: &Network) -> Fault {
    let mut failure = Fault::invalid("infeasible", diagnosis.message.clone());
    let edge_entries = |number: u32| {
        let link = &network.edges()[number as usize].link;
        let id = Value::text(format!("e{number}"));
        vec![
            ("edge".to_owned(), id),
            ("src".to_owned(), Value::text(&link.src)),
            ("dest".to_owned(), Value::text(&link.dest)),
        ]
    };

    for raise in &diagnosis.raises {
        let mut entry = edge_entries(raise.edge);
        if raise.by > 0 {
            entry.push(("raise_by".to_owned(), Value::text(raise.by)));
        }
        if raise.off {
            entry.push(("switch_on".to_owned(), Value::Bool(true)));
        }
        failure.blame.push(Value::Table(entry));
    }
    for &number in &diagnosis.minimums {
        let mut entry = edge_entries(number);
        let minimum = network.edges()[number as usize].link.min_amount;
        entry.push(("min_amount".to_owned(), Value::text(minimum)));
        failure.blame.push(Value::Table(entry));
    }

    let sources = diagnosis.stranded_sources.iter().map(|&place| (place, "reaches no deficit"));
    let sinks = diagnosis.unreachable_sinks.iter().map(|&place| (place, "no surplus reaches it"));
    for (place, reason) in sources.chain(sinks) {
        let name = Value::text(network.name(place));
        failure.blame.push(Value::table([("place", name), ("why", Value::text(reason))]));
    }

    let mut entries = match detail(diagnosis, network) {
        Value::Table(entries) => entries,
        _ => Vec::new(),
    };
    let cut = diagnosis.cut.iter().map(|number| Value::text(format!("e{number}")));
    entries.push(("cut".to_owned(), Value::List(cut.collect())));
    if let Some(partial) = &diagnosis.partial {
        entries.push(("partial_plan".to_owned(), crate::show::plan_json(partial, network)));
    }
    failure.detail = Some(Value::Table(entries));
    failure
}
