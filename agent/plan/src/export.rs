//! `debal plan export --dimacs`: writes a problem as a minimum-cost flow, for other solvers.
//!
//! The format cannot express fixed charges or minimum amounts. If the problem has any, the exported
//! flow is only its relaxation. The header then says so, and comment lines have the missing data.

use std::path::Path;

use crate::solver::charge::{ChargeProblem, ChargedLink};
use crate::solver::plan::{Mode, Problem, charge_problem, read_problem};

use crate::fault::Fault;
use crate::{Output, read};

/// Exports a problem in the DIMACS `min` format. Costs are scaled to integers by a power of ten
/// that the header states.
///
/// * `c edge ARC eN`: the arc (counted from 1 in the order of the `a` lines) is this edge. Edges
///   that are off, closed, or whose minimum is above everything have no arc.
/// * `c charge ARC FIXED MIN`: using the arc at all costs FIXED (scaled as costs are), and it
///   carries nothing or at least MIN. Without such lines, the export is the exact problem.
pub fn dimacs(file: &Path, mode: Option<&str>) -> Result<Output, Fault> {
    let problem = read_problem(&read::single_case(file)?, mode)?;
    if problem.mode == Mode::Earliest {
        let message = "mode earliest minimises the longest chain, which is not a sum over edges";
        return Err(Fault::invalid("not_linear", message));
    }

    let (charged, decimals) = charge_problem(&problem)
        .ok_or_else(|| Fault::invalid("invalid_network", "the fees overflow 128 bits"))?;
    let is_open = |(_, link): &(usize, &ChargedLink)| link.capacity > 0;
    let links: Vec<(usize, &ChargedLink)> =
        charged.links.iter().enumerate().filter(is_open).collect();

    let mut text = header(&problem, decimals, &links);
    text += &format!("p min {} {}\n", charged.supplies.len(), links.len());
    text += &body(&charged, &links);
    Ok(Output::text(text))
}

fn has_charge_or_minimum(link: &ChargedLink) -> bool {
    link.fixed_cost > 0 || link.minimum > 0
}

/// The comment lines that state the objective, the scale, and whether the flow is a relaxation.
fn header(problem: &Problem, decimals: u32, links: &[(usize, &ChargedLink)]) -> String {
    let (objective, unit) = match problem.mode {
        Mode::Fastest | Mode::FastestThenCheapest => ("sum of times", "seconds"),
        _ => ("sum of fees", "base units"),
    };
    let charges = links.iter().filter(|(_, link)| has_charge_or_minimum(link)).count();

    let mut text = format!(
        "c debal plan, mode {}: the {objective}\n\
         c scale: costs are {unit} times 10^{decimals}; amounts are base units, not scaled\n",
        problem.mode.name()
    );
    if matches!(problem.mode, Mode::CheapestThenFastest | Mode::FastestThenCheapest) {
        text += "c only the mode's first objective: the second only breaks ties\n";
    }
    text += &if charges == 0 {
        "c identical: this minimum-cost flow is the problem\n".to_owned()
    } else {
        format!(
            "c relaxation: without its charges and minimums ({charges} arcs) the problem is this\n\
             c minimum-cost flow, so its optimum is only a bound; these lines complete it:\n\
             c   charge ARC FIXED MIN (using the arc costs FIXED, it carries 0 or at least MIN)\n"
        )
    };
    text + "c edge ARC N (the arc, counted from 1, is edge N of the problem)\n"
}

fn body(charged: &ChargeProblem, links: &[(usize, &ChargedLink)]) -> String {
    let mut text = String::new();
    for (node, supply) in (1..).zip(&charged.supplies).filter(|(_, supply)| **supply != 0) {
        text += &format!("n {node} {supply}\n");
    }

    for (arc, (edge, link)) in (1..).zip(links) {
        text += &format!("c edge {arc} e{edge}\n");
        if has_charge_or_minimum(link) {
            text += &format!("c charge {arc} {} {}\n", link.fixed_cost, link.minimum);
        }
        text += &format!(
            "a {} {} 0 {} {}\n",
            link.tail + 1,
            link.head + 1,
            link.capacity,
            link.unit_cost
        );
    }
    text
}
