//! The real hold plugins, for the scripted Core Lightning.

use debal_hold::Program;
use debal_tests::cln_fake::Plugin;
use serde_json::{Value, json};
use std::path::Path;

struct HoldPlugin(Program);

impl Plugin for HoldPlugin {
    fn handle(&mut self, message: &Value) -> Vec<Value> {
        self.0.handle(message).unwrap()
    }
}

pub fn hold_plugins(directory: &Path) -> Vec<(String, Box<dyn Plugin>)> {
    let start = |number: u8| {
        let mut plugin = HoldPlugin(Program::new(number));
        let params = json!({ "options": {}, "configuration": { "lightning-dir": directory } });
        plugin.handle(&json!({ "id": 0, "method": "init", "params": params }));
        (format!("debal-hold-{number}"), Box::new(plugin) as Box<dyn Plugin>)
    };
    [1, 2].map(start).into()
}
