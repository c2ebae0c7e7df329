//! The GNN's layers. Each arc and each node has a state of [`WIDTH`] numbers. A layer updates a
//! node from the means of its outgoing and incoming arcs, and an arc from its reverse and its ends.
//!
//! Only basic arithmetic and square roots are used, in a fixed order, so a model gives the same
//! result on every machine. Tensors of other shapes than [`shapes`] are refused.

use super::features::{ARC_FEATURES, Features, NODE_FEATURES};
use super::graph::Graph;
use super::rows::{Affine, GROUP, Work, add, each, multiply, relu};
use crate::model::Tensor;
use crate::net::Misfit;

/// Numbers an arc or a node carries between layers.
pub const WIDTH: usize = 32;
/// The number of outputs for each arc.
pub const OUTPUTS: usize = 16;
/// Most layers a model may have.
pub(crate) const LAYERS_MAX: usize = 4;

/// Tensors of one layer.
const PER_LAYER: usize = 9;

type Row = [f32; WIDTH];
/// A matrix by inputs: row `i` is what input `i` adds to the outputs.
type Square = [Row; WIDTH];

#[derive(Debug, Clone, PartialEq)]
struct Layer {
    /// A node from itself, from the arcs that leave it, from those that enter it.
    node: [Square; 3],
    node_bias: Row,
    /// An arc from itself and from its way back: half of the sum and half of the difference of the
    /// two matrices, see [`Channels`].
    arc: [Square; 2],
    /// An arc from its tail and from its head.
    ends: [Square; 2],
    arc_bias: Row,
}

/// The weights.
#[derive(Debug, Clone, PartialEq)]
pub struct Network {
    arc_in: [Row; ARC_FEATURES],
    arc_in_bias: Row,
    node_in: [Row; NODE_FEATURES],
    node_in_bias: Row,
    layers: Vec<Layer>,
    out: [[f32; OUTPUTS]; WIDTH],
    out_bias: [f32; OUTPUTS],
}

/// Rows and columns of every tensor of a network of `layers` layers, in their order: arcs in,
/// nodes in, per layer a node's three and its bias, an arc's two, its ends' two and its bias, then
/// the readout. A matrix has a row for each input.
pub fn shapes(layers: usize) -> Vec<(usize, usize)> {
    let mut all = vec![(ARC_FEATURES, WIDTH), (1, WIDTH), (NODE_FEATURES, WIDTH), (1, WIDTH)];
    for _ in 0..layers {
        all.extend([(WIDTH, WIDTH); 3]);
        all.push((1, WIDTH));
        all.extend([(WIDTH, WIDTH); 4]);
        all.push((1, WIDTH));
    }
    all.extend([(WIDTH, OUTPUTS), (1, OUTPUTS)]);
    all
}

fn matrix<const ROWS: usize, const COLUMNS: usize>(values: &[f32]) -> [[f32; COLUMNS]; ROWS] {
    let mut all = [[0.0; COLUMNS]; ROWS];
    for (row, line) in all.iter_mut().zip(values.chunks_exact(COLUMNS)) {
        row.copy_from_slice(line);
    }
    all
}

/// (A + B) / 2 and (A - B) / 2.
fn halves(own: &Square, other: &Square) -> [Square; 2] {
    let mut both = [*own, *own];
    for (index, line) in other.iter().enumerate() {
        for (slot, weight) in line.iter().enumerate() {
            both[0][index][slot] = 0.5 * (own[index][slot] + weight);
            both[1][index][slot] = 0.5 * (own[index][slot] - weight);
        }
    }
    both
}

fn row<const COLUMNS: usize>(values: &[f32]) -> [f32; COLUMNS] {
    let [row] = matrix::<1, COLUMNS>(values);
    row
}

impl Network {
    /// From a model's tensors.
    pub fn from_tensors(tensors: &[Tensor]) -> Result<Self, Misfit> {
        let layers = tensors.len().saturating_sub(6) / PER_LAYER;
        let wanted = shapes(layers);
        if layers > LAYERS_MAX || tensors.len() != wanted.len() {
            return Err(Misfit::Layer(layers));
        }
        let fits = |(tensor, (rows, columns)): (&Tensor, &(usize, usize))| {
            (tensor.rows, tensor.columns) == (*rows, *columns)
                && tensor.values.len() == rows * columns
        };
        if let Some(wrong) = tensors.iter().zip(&wanted).position(|pair| !fits(pair)) {
            return Err(Misfit::Layer(wrong));
        }
        let at = |index: usize| tensors[index].values.as_slice();
        let layer = |index: usize| {
            let first = 4 + index * PER_LAYER;
            Layer {
                node: [0, 1, 2].map(|offset| matrix(at(first + offset))),
                node_bias: row(at(first + 3)),
                arc: halves(&matrix(at(first + 4)), &matrix(at(first + 5))),
                ends: [6, 7].map(|offset| matrix(at(first + offset))),
                arc_bias: row(at(first + 8)),
            }
        };
        let last = 4 + layers * PER_LAYER;
        Ok(Self {
            arc_in: matrix(at(0)),
            arc_in_bias: row(at(1)),
            node_in: matrix(at(2)),
            node_in_bias: row(at(3)),
            layers: (0..layers).map(layer).collect(),
            out: matrix(at(last)),
            out_bias: row(at(last + 1)),
        })
    }

    /// The outputs of each arc.
    pub fn raw(&self, graph: &Graph, features: &Features) -> Vec<[f32; OUTPUTS]> {
        self.raw_on(graph, features, 1)
    }

    /// [`Network::raw`] on so many threads: the same numbers on any.
    pub(crate) fn raw_on(
        &self,
        graph: &Graph,
        features: &Features,
        threads: usize,
    ) -> Vec<[f32; OUTPUTS]> {
        if features.arcs.len() != graph.arcs() || features.nodes.len() != graph.nodes() {
            return vec![self.out_bias; graph.arcs()];
        }
        let mut arcs = vec![[0.0; WIDTH]; graph.arcs()];
        let mut nodes = vec![[0.0; WIDTH]; graph.nodes()];
        let (weights, bias) = (&self.arc_in, &self.arc_in_bias);
        each(&mut arcs, threads, &Affine { inputs: &features.arcs, weights, bias, cut: true });
        let (weights, bias) = (&self.node_in, &self.node_in_bias);
        each(&mut nodes, threads, &Affine { inputs: &features.nodes, weights, bias, cut: true });
        let mut said = vec![[[0.0; WIDTH]; 2]; graph.nodes()];
        for layer in &self.layers {
            each(&mut nodes, threads, &Nodes { layer, graph, arcs: &arcs });
            each(&mut said, threads, &Ends { layer, nodes: &nodes });
            let (channels, _) = arcs.as_chunks_mut::<2>();
            each(channels, threads, &Channels { layer, graph, said: &said });
        }
        let mut out = vec![[0.0; OUTPUTS]; graph.arcs()];
        let (weights, bias) = (&self.out, &self.out_bias);
        each(&mut out, threads, &Affine { inputs: &arcs, weights, bias, cut: false });
        out
    }
}

/// A node takes the means over its arcs.
struct Nodes<'a> {
    layer: &'a Layer,
    graph: &'a Graph,
    arcs: &'a [Row],
}

impl Work<Row> for Nodes<'_> {
    #[inline(always)]
    fn on(&self, first: usize, group: &mut [Row]) {
        let Layer { node, node_bias, .. } = self.layer;
        let (mut out, mut back) = ([[0.0; WIDTH]; GROUP], [[0.0; WIDTH]; GROUP]);
        let mut own = [[0.0; WIDTH]; GROUP];
        for (row, node) in group.iter().enumerate() {
            own[row] = *node;
            means(self.graph, self.arcs, first + row, &mut out[row], &mut back[row]);
        }
        let mut sums = multiply([*node_bias; GROUP], own.each_ref(), &node[0]);
        sums = multiply(sums, out.each_ref(), &node[1]);
        sums = multiply(sums, back.each_ref(), &node[2]);
        for (node, sum) in group.iter_mut().zip(sums) {
            add(node, &relu(sum));
        }
    }
}

/// What a node tells the arcs that leave it, their bias in it, and those that enter it: once a
/// node, not once an arc.
struct Ends<'a> {
    layer: &'a Layer,
    nodes: &'a [Row],
}

impl Work<[Row; 2]> for Ends<'_> {
    #[inline(always)]
    fn on(&self, first: usize, group: &mut [[Row; 2]]) {
        let Layer { ends, arc_bias, .. } = self.layer;
        let last = first + group.len() - 1;
        let own: [&Row; GROUP] = std::array::from_fn(|row| &self.nodes[last.min(first + row)]);
        let tail = multiply([*arc_bias; GROUP], own, &ends[0]);
        let head = multiply([[0.0; WIDTH]; GROUP], own, &ends[1]);
        for (said, told) in group.iter_mut().zip(tail.into_iter().zip(head)) {
            *said = told.into();
        }
    }
}

/// What both arcs of a channel tell each other and themselves, and what their ends say.
///
/// With A from an arc itself and B from its way back, x A + y B and y A + x B are the sum and the
/// difference of (x + y) (A + B) / 2 and (x - y) (A - B) / 2: half of the products.
struct Channels<'a> {
    layer: &'a Layer,
    graph: &'a Graph,
    said: &'a [[Row; 2]],
}

impl Work<[Row; 2]> for Channels<'_> {
    #[inline(always)]
    fn on(&self, first: usize, group: &mut [[Row; 2]]) {
        let (mut sums, mut differences) = ([[0.0; WIDTH]; GROUP], [[0.0; WIDTH]; GROUP]);
        for (row, [there, back]) in group.iter().enumerate() {
            for slot in 0..WIDTH {
                sums[row][slot] = there[slot] + back[slot];
                differences[row][slot] = there[slot] - back[slot];
            }
        }
        let [even, odd] = &self.layer.arc;
        let even = multiply([[0.0; WIDTH]; GROUP], sums.each_ref(), even);
        let odd = multiply([[0.0; WIDTH]; GROUP], differences.each_ref(), odd);
        for (row, [there, back]) in group.iter_mut().enumerate() {
            let ends = self.graph.channels()[first + row].ends;
            let [one, other] = ends.map(|end| &self.said[end as usize]);
            let (mut sum, mut sum_back) = (one[0], other[0]);
            for slot in 0..WIDTH {
                sum[slot] += other[1][slot] + (even[row][slot] + odd[row][slot]);
                sum_back[slot] += one[1][slot] + (even[row][slot] - odd[row][slot]);
            }
            add(there, &relu(sum));
            add(back, &relu(sum_back));
        }
    }
}

/// Means over the arcs that leave a node and over those that enter it.
#[inline(always)]
fn means(graph: &Graph, arcs: &[Row], node: usize, out: &mut Row, back: &mut Row) {
    let leaving = graph.leaving(node);
    for &arc in leaving {
        add(out, &arcs[arc as usize]);
        add(back, &arcs[arc as usize ^ 1]);
    }
    let share = 1.0 / leaving.len().max(1) as f32;
    out.iter_mut().chain(back).for_each(|value| *value *= share);
}
