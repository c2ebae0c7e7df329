"""HiGHS (highspy) on one instance, in CPU time. Building the model is not timed."""

import graphlib
import sys
import time

import highspy
import numpy

from shared import read

if sys.argv[1] == "version":
    print("version", highspy.Highs().version())
    sys.exit()

kind, path, limit = sys.argv[1], sys.argv[2], float(sys.argv[3])
nodes, supplies, arcs, scale = read(path)
surplus = sum(supply for supply in supplies if supply > 0)
charged = [number for number, arc in enumerate(arcs) if arc[4] or arc[5]]
use_column = {number: len(arcs) + place for place, number in enumerate(charged)}
# Tight: no arc ever carries more than all there is.
tight = [min(arc[2], surplus) for arc in arcs] if charged else [arc[2] for arc in arcs]

# A row is its lower bound, its upper bound, and the factor of each column.
rows = [(supply, supply, {}) for supply in supplies]
charged_between = {}
for number, (tail, head, _, _, _, minimum) in enumerate(arcs):
    if tail != head:
        rows[tail][2][number] = 1
        rows[head][2][number] = -1
    if (use := use_column.get(number)) is None:
        continue
    rows.append((0, highspy.kHighsInf, {number: -1, use: tight[number]}))
    if minimum:
        rows.append((0, highspy.kHighsInf, {number: 1, use: -minimum}))
    # Without this row, a flow could reach a minimum by going there and back.
    for other in charged_between.get((head, tail), []):
        if minimum or arcs[other][5]:
            rows.append((0, 1, {use: 1, use_column[other]: 1}))
    charged_between.setdefault((tail, head), []).append(number)

lp = highspy.HighsLp()
lp.num_col_ = len(arcs) + len(charged)
lp.num_row_ = len(rows)
lp.col_cost_ = numpy.array(
    [arc[3] / scale for arc in arcs] + [arcs[number][4] / scale for number in charged]
)
lp.col_lower_ = numpy.zeros(lp.num_col_)
lp.col_upper_ = numpy.array(tight + [1] * len(charged), dtype=float)
lp.row_lower_ = numpy.array([row[0] for row in rows], dtype=float)
lp.row_upper_ = numpy.array([row[1] for row in rows], dtype=float)
lp.a_matrix_.format_ = highspy.MatrixFormat.kRowwise
lp.a_matrix_.start_ = numpy.cumsum([0] + [len(row[2]) for row in rows])
lp.a_matrix_.index_ = numpy.array([column for row in rows for column in row[2]])
lp.a_matrix_.value_ = numpy.array([value for row in rows for value in row[2].values()], dtype=float)
if charged:
    whole, real = highspy.HighsVarType.kInteger, highspy.HighsVarType.kContinuous
    lp.integrality_ = [real] * len(arcs) + [whole] * len(charged)

solver = highspy.Highs()
solver.setOptionValue("output_flag", False)
solver.setOptionValue("threads", 1)
# HiGHS's own limit is in wall time, so a search is interrupted by its CPU time before that.
solver.setOptionValue("time_limit", 10 * limit if charged else limit)
solver.setOptionValue("mip_rel_gap", 1e-6)
solver.passModel(lp)
start = time.process_time()
solver.cbMipInterrupt.subscribe(
    lambda event: time.process_time() - start > limit and event.interrupt()
)
solver.run()
took = time.process_time() - start


def has_cycle(flows):
    """Whether the flow runs in a circle."""
    order = graphlib.TopologicalSorter()
    for arc, flow in zip(arcs, flows):
        if flow > 0:
            order.add(arc[1], arc[0])
    try:
        order.prepare()
    except graphlib.CycleError:
        return True
    return False


info = solver.getInfo()
status = "ok" if solver.getModelStatus() == highspy.HighsModelStatus.kOptimal else "stopped"
line = f"seconds {took:.6f}"
if info.primal_solution_status == 2:
    objective = bound = info.objective_function_value * scale
    if charged:
        # Within its tolerances, HiGHS can use an arc without paying for it.
        flows = [round(flow) for flow in solver.getSolution().col_value[: len(arcs)]]
        objective = sum(arc[3] * flow + arc[4] for arc, flow in zip(arcs, flows) if flow > 0)
        bound = info.mip_dual_bound * scale
        if objective > bound * (1 + 1e-5):
            status = "stopped"
        if any(arc[5] for arc in arcs) and has_cycle(flows):
            status = "cycle"
    line += f" objective {objective:.3f} bound {bound:.3f}"
print(f"{line} status {status}")
