//! The GNN's layers. Each node and each *arc*, or direction of a channel, has a state of [`WIDTH`]
//! numbers. A layer updates a node from the means of its outgoing and incoming arcs, and an arc
//! from its reverse and its ends.
//!
//! Only basic arithmetic and square roots are used, in a fixed order, so a model gives the same
//! result on every machine. Tensors of other shapes than [`shapes`] are refused.

use super::features::{ARC_FEATURES, Features, NODE_FEATURES};
use super::graph::Graph;
use super::rows::{Affine, BATCH, Kernel, add, multiply, relu, run_kernel};
use crate::model::Tensor;
use crate::net::ShapeError;

/// The size of an arc's or a node's hidden state.
pub const WIDTH: usize = 32;
/// The number of outputs for each arc.
pub const OUTPUTS: usize = 16;
pub(crate) const MAX_LAYERS: usize = 4;

/// The weights and biases that embed the features of arcs and of nodes.
const INPUT_TENSORS: usize = 4;
const TENSORS_PER_LAYER: usize = 9;
/// The weights and the bias of the readout.
const OUTPUT_TENSORS: usize = 2;

type Row = [f32; WIDTH];
/// A weight matrix with one row for each input.
type Square = [Row; WIDTH];

#[derive(Debug, Clone, PartialEq)]
struct Layer {
    /// The weights of a node's own state, of its outgoing arcs, and of its incoming arcs.
    node: [Square; 3],
    node_bias: Row,
    /// Half of the sum and half of the difference of the weights for an arc and for its reverse.
    /// See [`ArcUpdate`].
    arc: [Square; 2],
    /// The weights of an arc's tail and of its head.
    ends: [Square; 2],
    arc_bias: Row,
}

/// The weights of a GNN.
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

/// The rows and columns of each tensor, in the order of a model file. First come the input weights
/// and biases of arcs and of nodes. Each layer then has three matrices and a bias for nodes, and
/// four matrices and a bias for arcs. The readout is last. A matrix has one row for each input.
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
    for (row, values_row) in all.iter_mut().zip(values.as_chunks::<COLUMNS>().0) {
        *row = *values_row;
    }
    all
}

/// Returns `(own + other) / 2` and `(own - other) / 2`.
fn half_sum_and_difference(own: &Square, other: &Square) -> [Square; 2] {
    let mut both = [*own, *own];
    for (index, values_row) in other.iter().enumerate() {
        for (column, weight) in values_row.iter().enumerate() {
            both[0][index][column] = 0.5 * (own[index][column] + weight);
            both[1][index][column] = 0.5 * (own[index][column] - weight);
        }
    }
    both
}

fn row<const COLUMNS: usize>(values: &[f32]) -> [f32; COLUMNS] {
    let [row] = matrix::<1, COLUMNS>(values);
    row
}

impl Network {
    /// Builds the network from tensors that have the [`shapes`] of some number of layers.
    pub fn from_tensors(tensors: &[Tensor]) -> Result<Self, ShapeError> {
        let layers =
            tensors.len().saturating_sub(INPUT_TENSORS + OUTPUT_TENSORS) / TENSORS_PER_LAYER;
        let expected = shapes(layers);
        if layers > MAX_LAYERS || tensors.len() != expected.len() {
            return Err(ShapeError::Layer(layers));
        }
        let fits = |(tensor, (rows, columns)): (&Tensor, &(usize, usize))| {
            (tensor.rows, tensor.columns) == (*rows, *columns)
                && tensor.values.len() == rows * columns
        };
        if let Some(wrong) = tensors.iter().zip(&expected).position(|pair| !fits(pair)) {
            return Err(ShapeError::Layer(wrong));
        }

        let values = |index: usize| tensors[index].values.as_slice();
        let layer = |index: usize| {
            let first = INPUT_TENSORS + index * TENSORS_PER_LAYER;
            Layer {
                node: [0, 1, 2].map(|offset| matrix(values(first + offset))),
                node_bias: row(values(first + 3)),
                arc: half_sum_and_difference(
                    &matrix(values(first + 4)),
                    &matrix(values(first + 5)),
                ),
                ends: [6, 7].map(|offset| matrix(values(first + offset))),
                arc_bias: row(values(first + 8)),
            }
        };
        let last = INPUT_TENSORS + layers * TENSORS_PER_LAYER;
        Ok(Self {
            arc_in: matrix(values(0)),
            arc_in_bias: row(values(1)),
            node_in: matrix(values(2)),
            node_in_bias: row(values(3)),
            layers: (0..layers).map(layer).collect(),
            out: matrix(values(last)),
            out_bias: row(values(last + 1)),
        })
    }

    /// Runs a forward pass, and returns the outputs of each arc.
    pub fn raw(&self, graph: &Graph, features: &Features) -> Vec<[f32; OUTPUTS]> {
        let threads = 1;
        self.raw_threaded(graph, features, threads)
    }

    /// [`Network::raw`] with several threads, whose number does not affect the result.
    pub(crate) fn raw_threaded(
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
        let embed_arcs = Affine {
            inputs: &features.arcs,
            weights: &self.arc_in,
            bias: &self.arc_in_bias,
            has_relu: true,
        };
        let embed_nodes = Affine {
            inputs: &features.nodes,
            weights: &self.node_in,
            bias: &self.node_in_bias,
            has_relu: true,
        };
        run_kernel(&mut arcs, threads, &embed_arcs);
        run_kernel(&mut nodes, threads, &embed_nodes);

        let mut messages = vec![[[0.0; WIDTH]; 2]; graph.nodes()];
        for layer in &self.layers {
            run_kernel(&mut nodes, threads, &NodeUpdate { layer, graph, arcs: &arcs });
            run_kernel(&mut messages, threads, &NodeMessages { layer, nodes: &nodes });
            let (channels, _) = arcs.as_chunks_mut::<2>();
            run_kernel(channels, threads, &ArcUpdate { layer, graph, messages: &messages });
        }

        let mut out = vec![[0.0; OUTPUTS]; graph.arcs()];
        let readout =
            Affine { inputs: &arcs, weights: &self.out, bias: &self.out_bias, has_relu: false };
        run_kernel(&mut out, threads, &readout);
        out
    }
}

/// Updates each node from the mean states of its outgoing and incoming arcs.
struct NodeUpdate<'a> {
    layer: &'a Layer,
    graph: &'a Graph,
    arcs: &'a [Row],
}

impl Kernel<Row> for NodeUpdate<'_> {
    #[inline(always)]
    fn apply(&self, first: usize, batch: &mut [Row]) {
        let Layer { node, node_bias, .. } = self.layer;
        let mut outgoing = [[0.0; WIDTH]; BATCH];
        let mut incoming = [[0.0; WIDTH]; BATCH];
        let mut own = [[0.0; WIDTH]; BATCH];
        for (row, node) in batch.iter().enumerate() {
            own[row] = *node;
            mean_arc_states(
                self.graph,
                self.arcs,
                first + row,
                &mut outgoing[row],
                &mut incoming[row],
            );
        }

        let mut sums = multiply([*node_bias; BATCH], own.each_ref(), &node[0]);
        sums = multiply(sums, outgoing.each_ref(), &node[1]);
        sums = multiply(sums, incoming.each_ref(), &node[2]);
        for (node, sum) in batch.iter_mut().zip(sums) {
            add(node, &relu(sum));
        }
    }
}

/// Computes each node's message to its outgoing arcs, which includes their bias, and to its
/// incoming arcs. Doing that per node is cheaper than doing it per arc.
struct NodeMessages<'a> {
    layer: &'a Layer,
    nodes: &'a [Row],
}

impl Kernel<[Row; 2]> for NodeMessages<'_> {
    #[inline(always)]
    fn apply(&self, first: usize, batch: &mut [[Row; 2]]) {
        let Layer { ends, arc_bias, .. } = self.layer;
        let last = first + batch.len() - 1;
        // A short batch is padded with its last node.
        let own: [&Row; BATCH] = std::array::from_fn(|row| &self.nodes[last.min(first + row)]);
        let tail = multiply([*arc_bias; BATCH], own, &ends[0]);
        let head = multiply([[0.0; WIDTH]; BATCH], own, &ends[1]);
        for (row, message) in batch.iter_mut().zip(tail.into_iter().zip(head)) {
            *row = message.into();
        }
    }
}

/// Updates both arcs of a channel from each other and from the messages of their ends.
///
/// Let x and y be the two states, A the weights for an arc itself, and B those for its reverse.
/// Then `xA + yB` and `yA + xB` are the sum and the difference of `(x + y)(A + B) / 2` and
/// `(x - y)(A - B) / 2`, which halves the multiplications.
struct ArcUpdate<'a> {
    layer: &'a Layer,
    graph: &'a Graph,
    messages: &'a [[Row; 2]],
}

impl Kernel<[Row; 2]> for ArcUpdate<'_> {
    #[inline(always)]
    fn apply(&self, first: usize, batch: &mut [[Row; 2]]) {
        let mut sums = [[0.0; WIDTH]; BATCH];
        let mut differences = [[0.0; WIDTH]; BATCH];
        for (row, [forward, reverse]) in batch.iter().enumerate() {
            for column in 0..WIDTH {
                sums[row][column] = forward[column] + reverse[column];
                differences[row][column] = forward[column] - reverse[column];
            }
        }

        // `even` is the same for both arcs, and `odd` changes its sign for the reverse.
        let [half_sum, half_difference] = &self.layer.arc;
        let even = multiply([[0.0; WIDTH]; BATCH], sums.each_ref(), half_sum);
        let odd = multiply([[0.0; WIDTH]; BATCH], differences.each_ref(), half_difference);

        for (row, [forward, reverse]) in batch.iter_mut().enumerate() {
            let ends = self.graph.channels()[first + row].ends;
            let [one, other] = ends.map(|end| &self.messages[end as usize]);
            // Each arc gets message 0 from its tail, and message 1 from its head.
            let mut sum = one[0];
            let mut reverse_sum = other[0];
            for column in 0..WIDTH {
                sum[column] += other[1][column] + (even[row][column] + odd[row][column]);
                reverse_sum[column] += one[1][column] + (even[row][column] - odd[row][column]);
            }
            add(forward, &relu(sum));
            add(reverse, &relu(reverse_sum));
        }
    }
}

#[inline(always)]
fn mean_arc_states(
    graph: &Graph,
    arcs: &[Row],
    node: usize,
    outgoing: &mut Row,
    incoming: &mut Row,
) {
    let leaving = graph.leaving(node);
    for &arc in leaving {
        add(outgoing, &arcs[arc as usize]);
        add(incoming, &arcs[arc as usize ^ 1]);
    }
    let share = 1.0 / leaving.len().max(1) as f32;
    outgoing.iter_mut().chain(incoming).for_each(|value| *value *= share);
}
