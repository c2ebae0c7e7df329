//! Matrix kernels for the GNN, with SIMD and optional threads.
//!
//! Rows are processed in small batches, so that each weight is loaded once per batch. Every output
//! is summed in the order of its inputs, without fused multiply-add. So the result does not depend
//! on the batch, the vector width or the number of threads.

/// The number of rows that are processed together.
pub(super) const BATCH: usize = 4;
/// The number of outputs per row whose sums are kept in registers.
const LANES: usize = 16;

/// An operation that updates rows in independent batches.
pub(super) trait Kernel<T>: Sync {
    /// Updates the batch that begins at row `first`. The last batch may be smaller than [`BATCH`].
    /// Implementations need `#[inline(always)]`, to be compiled for the SIMD level of their caller.
    fn apply(&self, first: usize, batch: &mut [T]);
}

struct SimdTask<'a, T, W> {
    kernel: &'a W,
    first: usize,
    rows: &'a mut [T],
}

impl<T, W: Kernel<T>> pulp::WithSimd for SimdTask<'_, T, W> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: pulp::Simd>(self, _: S) {
        for (index, batch) in self.rows.chunks_mut(BATCH).enumerate() {
            self.kernel.apply(self.first + index * BATCH, batch);
        }
    }
}

/// Applies `kernel` to all rows, on `threads` threads.
pub(super) fn run_kernel<T: Send, W: Kernel<T>>(rows: &mut [T], threads: usize, kernel: &W) {
    let arch = pulp::Arch::new();
    if threads <= 1 {
        return arch.dispatch(SimdTask { kernel, first: 0, rows });
    }
    let rows_per_thread = rows.len().div_ceil(threads).next_multiple_of(BATCH).max(BATCH);
    std::thread::scope(|scope| {
        for (index, rows) in rows.chunks_mut(rows_per_thread).enumerate() {
            scope.spawn(move || {
                arch.dispatch(SimdTask { kernel, first: index * rows_per_thread, rows })
            });
        }
    });
}

/// Returns `sums + inputs * weights`. `weights` has one row for each input.
#[inline(always)]
pub(super) fn multiply<const IN: usize, const OUT: usize>(
    mut sums: [[f32; OUT]; BATCH],
    inputs: [&[f32; IN]; BATCH],
    weights: &[[f32; OUT]; IN],
) -> [[f32; OUT]; BATCH] {
    for start in (0..OUT).step_by(LANES) {
        let mut accumulators = [[0.0_f32; LANES]; BATCH];
        for (lanes, sum) in accumulators.iter_mut().zip(&sums) {
            lanes.copy_from_slice(&sum[start..start + LANES]);
        }
        for (index, weight_row) in weights.iter().enumerate() {
            let Some(&weights) = weight_row[start..].first_chunk::<LANES>() else { break };
            for (lanes, input) in accumulators.iter_mut().zip(inputs) {
                let input = input[index];
                for (to, weight) in lanes.iter_mut().zip(&weights) {
                    *to += input * weight;
                }
            }
        }
        for (lanes, sum) in accumulators.iter().zip(&mut sums) {
            sum[start..start + LANES].copy_from_slice(lanes);
        }
    }
    sums
}

/// A dense layer: `inputs * weights + bias`.
pub(super) struct Affine<'a, const IN: usize, const OUT: usize> {
    pub inputs: &'a [[f32; IN]],
    pub weights: &'a [[f32; OUT]; IN],
    pub bias: &'a [f32; OUT],
    pub has_relu: bool,
}

impl<const IN: usize, const OUT: usize> Kernel<[f32; OUT]> for Affine<'_, IN, OUT> {
    #[inline(always)]
    fn apply(&self, first: usize, batch: &mut [[f32; OUT]]) {
        let last = first + batch.len() - 1;
        let inputs = std::array::from_fn(|row| &self.inputs[last.min(first + row)]);
        let sums = multiply([*self.bias; BATCH], inputs, self.weights);
        for (row, sum) in batch.iter_mut().zip(sums) {
            *row = if self.has_relu { relu(sum) } else { sum };
        }
    }
}

/// Adds a row to another.
#[inline(always)]
pub(super) fn add<const WIDTH: usize>(to: &mut [f32; WIDTH], addend: &[f32; WIDTH]) {
    for (to, addend) in to.iter_mut().zip(addend) {
        *to += addend;
    }
}

#[inline(always)]
pub(super) fn relu<const WIDTH: usize>(mut row: [f32; WIDTH]) -> [f32; WIDTH] {
    for value in &mut row {
        *value = if *value > 0.0 { *value } else { 0.0 };
    }
    row
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn groups_vectors_and_threads_change_no_bit() {
        let value = |index: usize| ((index * 7_919 % 1_009) as f32 - 500.0) / 333.0;
        let inputs: Vec<[f32; 5]> =
            (0..23).map(|row| std::array::from_fn(|column| value(row * 5 + column))).collect();
        let weights: [[f32; 32]; 5] = std::array::from_fn(|row| {
            std::array::from_fn(|column| value(1_000 + row * 32 + column))
        });
        let bias: [f32; 32] = std::array::from_fn(|column| value(5_000 + column));
        let expected: Vec<[f32; 32]> = inputs
            .iter()
            .map(|input| {
                std::array::from_fn(|column| {
                    let products =
                        input.iter().zip(&weights).map(|(x, weight_row)| x * weight_row[column]);
                    products.fold(bias[column], |sum, product| sum + product)
                })
            })
            .collect();
        for threads in [1, 2, 3, 50] {
            let mut found = vec![[0.0; 32]; 23];
            let kernel =
                Affine { inputs: &inputs, weights: &weights, bias: &bias, has_relu: false };
            run_kernel(&mut found, threads, &kernel);
            assert_eq!(found, expected, "{threads} threads");
        }
    }
}
