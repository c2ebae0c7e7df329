//! A small feed-forward neural network over `f32`.
//!
//! Only basic arithmetic and comparisons are used, in a fixed order, so that a model gives the same
//! result on every machine.

/// The maximum width of a layer.
pub(crate) const MAX_WIDTH: usize = 256;

/// A matrix in row-major order.
#[derive(Debug, Clone, PartialEq)]
pub struct Tensor {
    /// The number of rows.
    pub rows: usize,
    /// The number of columns.
    pub columns: usize,
    /// The `rows * columns` values, which are all finite.
    pub values: Vec<f32>,
}

/// An error in the shape of a network or of its input graph.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShapeError {
    /// Tensors must come in pairs: weights (outputs x inputs), biases (outputs x 1).
    #[error("{0} tensors are not pairs of weights and biases")]
    NotPairs(usize),
    /// A layer does not fit the one before it, or its own biases.
    #[error("layer {0} has the wrong dimensions")]
    Layer(usize),
    /// The channel with this index refers to a node that does not exist.
    #[error("channel {0} is inconsistent with the graph")]
    Graph(usize),
    /// The network has the wrong number of inputs or outputs for its use.
    #[error("it has {inputs} inputs and {outputs} outputs")]
    Ends {
        /// The network's number of inputs.
        inputs: usize,
        /// The network's number of outputs.
        outputs: usize,
    },
}

/// A dense network with softsign activations, and a linear last layer.
#[derive(Debug, Clone, PartialEq)]
pub struct Net {
    /// The number of inputs, followed by the width of each layer.
    sizes: Vec<usize>,
    /// The parameters of each layer in turn: its weights in row-major order, and then its biases.
    values: Vec<f32>,
}

/// x / (1 + |x|): the shape of tanh without a transcendental function.
pub(crate) fn softsign(x: f32) -> f32 {
    x / (1.0 + x.abs())
}

impl Net {
    /// Builds a network from its sizes, beginning with the number of inputs, and its parameters.
    pub fn new(sizes: &[usize], values: Vec<f32>) -> Result<Self, ShapeError> {
        let is_valid = sizes.len() >= 2
            && sizes.iter().all(|size| (1..=MAX_WIDTH).contains(size))
            && values.len() == Self::count(sizes);
        if is_valid {
            Ok(Self { sizes: sizes.to_vec(), values })
        } else {
            Err(ShapeError::Layer(0))
        }
    }

    /// The number of parameters in a network of these sizes.
    pub fn count(sizes: &[usize]) -> usize {
        sizes.windows(2).map(|pair| pair.iter().product::<usize>() + pair[1]).sum()
    }

    /// Builds a network from pairs of weights and biases, and checks its numbers of inputs and
    /// outputs.
    pub fn from_tensors(
        tensors: &[Tensor],
        inputs: usize,
        outputs: usize,
    ) -> Result<Self, ShapeError> {
        let (pairs, rest) = tensors.as_chunks::<2>();
        if pairs.is_empty() || !rest.is_empty() {
            return Err(ShapeError::NotPairs(tensors.len()));
        }

        let mut sizes = vec![pairs[0][0].columns];
        let mut values = Vec::new();
        for (index, [weights, biases]) in pairs.iter().enumerate() {
            let is_valid = sizes.last() == Some(&weights.columns)
                && (biases.rows, biases.columns) == (weights.rows, 1)
                && weights.rows <= MAX_WIDTH
                && weights.columns <= MAX_WIDTH;
            if !is_valid {
                return Err(ShapeError::Layer(index));
            }
            sizes.push(weights.rows);
            values.extend(&weights.values);
            values.extend(&biases.values);
        }

        let first = sizes[0];
        let last = sizes[sizes.len() - 1];
        if (first, last) != (inputs, outputs) {
            return Err(ShapeError::Ends { inputs: first, outputs: last });
        }
        Self::new(&sizes, values)
    }

    /// The weights and biases of each layer, as a model file stores them.
    pub fn tensors(&self) -> Vec<Tensor> {
        let mut tensors = Vec::new();
        let mut offset = 0;
        for pair in self.sizes.windows(2) {
            let columns = pair[0];
            let rows = pair[1];
            let weights = self.values[offset..offset + rows * columns].to_vec();
            offset += rows * columns;
            tensors.push(Tensor { rows, columns, values: weights });
            let biases = self.values[offset..offset + rows].to_vec();
            offset += rows;
            tensors.push(Tensor { rows, columns: 1, values: biases });
        }
        tensors
    }

    /// The parameters, in the order of [`Net::new`].
    pub fn values(&self) -> &[f32] {
        &self.values
    }

    /// Overwrites the leading parameters. Any excess of `values` is ignored.
    pub fn set_values(&mut self, values: &[f32]) {
        for (value, new) in self.values.iter_mut().zip(values) {
            *value = *new;
        }
    }

    /// Runs a forward pass. Missing inputs are 0, and extra ones are ignored. Outputs beyond the
    /// last layer's width are 0.
    pub fn answer<const OUT: usize>(&self, inputs: &[f32]) -> [f32; OUT] {
        let mut current = &mut [0.0_f32; MAX_WIDTH];
        let mut next = &mut [0.0_f32; MAX_WIDTH];
        for (slot, value) in current.iter_mut().zip(inputs) {
            *slot = *value;
        }

        let mut offset = 0;
        let last = self.sizes.len() - 2;
        for (layer, pair) in self.sizes.windows(2).enumerate() {
            let columns = pair[0];
            let rows = pair[1];
            let (weights, rest) = self.values[offset..].split_at(rows * columns);
            offset += rows * columns + rows;
            let rows_with_bias = weights.chunks_exact(columns).zip(rest);
            for (slot, (row, bias)) in next[..rows].iter_mut().zip(rows_with_bias) {
                let sum = bias + dot(row, &current[..columns]);
                *slot = if layer == last { sum } else { softsign(sum) };
            }
            std::mem::swap(&mut current, &mut next);
        }

        let width = self.sizes[self.sizes.len() - 1];
        let mut out = [0.0; OUT];
        for (slot, value) in out.iter_mut().zip(&current[..width]) {
            *slot = *value;
        }
        out
    }
}

/// The dot product with eight accumulators. The order of additions is fixed, but can be vectorised.
fn dot(a: &[f32], b: &[f32]) -> f32 {
    let (a_chunks, a_rest) = a.as_chunks::<8>();
    let (b_chunks, b_rest) = b.as_chunks::<8>();
    let mut sums = [0.0_f32; 8];
    for (x, y) in a_chunks.iter().zip(b_chunks) {
        for (sum, (x, y)) in sums.iter_mut().zip(x.iter().zip(y)) {
            *sum += x * y;
        }
    }
    let rest: f32 = a_rest.iter().zip(b_rest).map(|(x, y)| x * y).sum();
    sums.iter().sum::<f32>() + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_layer_is_weights_times_inputs_plus_biases() {
        let net =
            Net::new(&[2, 2, 1], vec![1.0, 2.0, -1.0, 0.5, 0.0, 1.0, 3.0, 4.0, 0.25]).unwrap();
        // Hidden: softsign(1*1 + 2*1 + 0) = 0.75, softsign(-1 + 0.5 + 1) = 1/3.
        let [out] = net.answer::<1>(&[1.0, 1.0]);
        assert!((out - (3.0 * 0.75 + 4.0 / 3.0 + 0.25)).abs() < 1e-6);
        assert_eq!(Net::from_tensors(&net.tensors(), 2, 1).unwrap(), net);
    }

    #[test]
    fn tensors_that_do_not_fit_are_named() {
        let tensor = |rows: usize, columns: usize| Tensor {
            rows,
            columns,
            values: vec![0.0; rows * columns],
        };
        let lone = [tensor(2, 2)];
        assert_eq!(Net::from_tensors(&lone, 2, 2), Err(ShapeError::NotPairs(1)));
        let gap = [tensor(2, 2), tensor(2, 1), tensor(1, 3), tensor(1, 1)];
        assert_eq!(Net::from_tensors(&gap, 2, 1), Err(ShapeError::Layer(1)));
        let ends = [tensor(2, 2), tensor(2, 1)];
        let wrong = ShapeError::Ends { inputs: 2, outputs: 2 };
        assert_eq!(Net::from_tensors(&ends, 3, 2), Err(wrong));
    }
}
