//! Many rows through the same weights: several at a time, so that a weight is read once for all of
//! them, in wide vectors where the machine has them, on any number of threads.
//!
//! Every output is summed in the order of the inputs, and each product is rounded before it is
//! added: neither the place in a group, nor vectors, nor threads may ever change a bit.

/// Rows of a group.
pub(super) const GROUP: usize = 4;
/// Outputs of a row whose sums stay in registers.
const LANES: usize = 16;

/// What is done to every group of slots.
pub(super) trait Work<T>: Sync {
    /// To the group whose first slot has this number; the last group may be smaller than
    /// [`GROUP`]. Implementations are inlined always, for the wide vectors are chosen outside.
    fn on(&self, first: usize, group: &mut [T]);
}

struct Pass<'a, T, W> {
    work: &'a W,
    first: usize,
    slots: &'a mut [T],
}

impl<T, W: Work<T>> pulp::WithSimd for Pass<'_, T, W> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: pulp::Simd>(self, _: S) {
        for (index, group) in self.slots.chunks_mut(GROUP).enumerate() {
            self.work.on(self.first + index * GROUP, group);
        }
    }
}

/// `work` on all groups of `slots`, on so many threads. Groups share nothing.
pub(super) fn each<T: Send, W: Work<T>>(slots: &mut [T], threads: usize, work: &W) {
    let arch = pulp::Arch::new();
    if threads <= 1 {
        return arch.dispatch(Pass { work, first: 0, slots });
    }
    let share = slots.len().div_ceil(threads).next_multiple_of(GROUP).max(GROUP);
    std::thread::scope(|scope| {
        for (index, slots) in slots.chunks_mut(share).enumerate() {
            scope.spawn(move || arch.dispatch(Pass { work, first: index * share, slots }));
        }
    });
}

/// `sums` and what `inputs` add to them through `weights`, which have a row for each input.
#[inline(always)]
pub(super) fn multiply<const IN: usize, const OUT: usize>(
    mut sums: [[f32; OUT]; GROUP],
    inputs: [&[f32; IN]; GROUP],
    weights: &[[f32; OUT]; IN],
) -> [[f32; OUT]; GROUP] {
    for from in (0..OUT).step_by(LANES) {
        let mut part = [[0.0_f32; LANES]; GROUP];
        for (part, sum) in part.iter_mut().zip(&sums) {
            part.copy_from_slice(&sum[from..from + LANES]);
        }
        for (index, line) in weights.iter().enumerate() {
            let Some(&weights) = line[from..].first_chunk::<LANES>() else { break };
            for (part, input) in part.iter_mut().zip(inputs) {
                let input = input[index];
                for (to, weight) in part.iter_mut().zip(&weights) {
                    *to += input * weight;
                }
            }
        }
        for (part, sum) in part.iter().zip(&mut sums) {
            sum[from..from + LANES].copy_from_slice(part);
        }
    }
    sums
}

/// Rows of inputs to rows of outputs.
pub(super) struct Affine<'a, const IN: usize, const OUT: usize> {
    pub inputs: &'a [[f32; IN]],
    pub weights: &'a [[f32; OUT]; IN],
    pub bias: &'a [f32; OUT],
    /// Whether what is below 0 becomes 0.
    pub cut: bool,
}

impl<const IN: usize, const OUT: usize> Work<[f32; OUT]> for Affine<'_, IN, OUT> {
    #[inline(always)]
    fn on(&self, first: usize, group: &mut [[f32; OUT]]) {
        let last = first + group.len() - 1;
        let inputs = std::array::from_fn(|row| &self.inputs[last.min(first + row)]);
        let sums = multiply([*self.bias; GROUP], inputs, self.weights);
        for (row, sum) in group.iter_mut().zip(sums) {
            *row = if self.cut { relu(sum) } else { sum };
        }
    }
}

/// Adds a row to another.
#[inline(always)]
pub(super) fn add<const WIDTH: usize>(to: &mut [f32; WIDTH], more: &[f32; WIDTH]) {
    for (to, more) in to.iter_mut().zip(more) {
        *to += more;
    }
}

/// What is above 0.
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
            (0..23).map(|row| std::array::from_fn(|slot| value(row * 5 + slot))).collect();
        let weights: [[f32; 32]; 5] =
            std::array::from_fn(|row| std::array::from_fn(|slot| value(1_000 + row * 32 + slot)));
        let bias: [f32; 32] = std::array::from_fn(|slot| value(5_000 + slot));
        let plain: Vec<[f32; 32]> = inputs
            .iter()
            .map(|input| {
                std::array::from_fn(|slot| {
                    let products = input.iter().zip(&weights).map(|(x, line)| x * line[slot]);
                    products.fold(bias[slot], |sum, product| sum + product)
                })
            })
            .collect();
        for threads in [1, 2, 3, 50] {
            let mut found = vec![[0.0; 32]; 23];
            let work = Affine { inputs: &inputs, weights: &weights, bias: &bias, cut: false };
            each(&mut found, threads, &work);
            assert_eq!(found, plain, "{threads} threads");
        }
    }
}
