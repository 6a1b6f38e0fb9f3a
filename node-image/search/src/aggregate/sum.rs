//! A sum of floats that does not depend on their order.
//!
//! Rounding after each addition would make a result depend on how the documents are divided among
//! the shards. So the sum is kept exactly, as an expansion (Shewchuk, "Adaptive Precision
//! Floating-Point Arithmetic", 1997), and rounded once. That mostly takes one to three terms.
//!
//! Invariant: the terms ascend in magnitude, and no two have a bit position in common. A sum that
//! is not finite has one term.

#[derive(Debug, Default)]
pub(super) struct ExactSum(Vec<f64>);

impl ExactSum {
    /// Their sum is the value.
    pub(super) fn terms(&self) -> &[f64] {
        &self.0
    }

    pub(super) fn add(&mut self, mut number: f64) {
        self.0.retain_mut(|term| {
            (number, *term) = add_exactly(number, *term);
            *term != 0.0 && number.is_finite()
        });
        if !number.is_finite() {
            self.0.clear();
        }
        self.0.push(number);
    }

    pub(super) fn add_product(&mut self, left: f64, right: f64) {
        let product = left * right;
        self.add(product);
        if product.is_finite() {
            self.add(left.mul_add(right, -product));
        }
    }

    /// The nearest float.
    pub(super) fn value(&self) -> f64 {
        let mut terms = self.0.iter().rev().copied();
        let (mut sum, mut error) = (terms.next().unwrap_or_default(), 0.0);
        while error == 0.0
            && let Some(term) = terms.next()
        {
            (sum, error) = add_exactly(sum, term);
        }
        // An error of half a unit was a tie, which the smaller terms break.
        let beyond = sum + 2.0 * error;
        let is_tie = beyond - sum == 2.0 * error;
        let goes_beyond = terms.next().is_some_and(|next| (next > 0.0) == (error > 0.0));
        if is_tie && goes_beyond { beyond } else { sum }
    }
}

/// The rounded sum, and what the rounding has lost.
fn add_exactly(left: f64, right: f64) -> (f64, f64) {
    let sum = left + right;
    let taken = sum - left;
    (sum, (left - (sum - taken)) + (right - taken))
}

#[cfg(test)]
mod tests {
    use holdfast_types::random::Random;

    use super::*;

    fn sum(numbers: &[f64]) -> f64 {
        let mut sum = ExactSum::default();
        numbers.iter().for_each(|number| sum.add(*number));
        sum.value()
    }

    #[test]
    fn a_sum_is_that_of_integers_rounded_once() {
        let mut random = Random::new(1);
        for _ in 0..5000 {
            let number = |_| (i128::from(random.below(7)) - 3) << random.below(120);
            let integers: Vec<i128> = (0..6).map(number).collect();
            let floats: Vec<f64> = integers.iter().map(|it| *it as f64).collect();
            assert_eq!(sum(&floats), integers.iter().sum::<i128>() as f64, "{integers:?}");
        }
        let (half_unit, tiny) = (f64::EPSILON / 2.0, 1e-40);
        assert_eq!(sum(&[1.0, half_unit, tiny]), 1.0 + f64::EPSILON);
        assert_eq!(sum(&[1.0, half_unit, -tiny]), 1.0);
    }

    #[test]
    fn infinities_stay_and_cancel_to_nan() {
        assert_eq!(sum(&[0.1, 1e20, f64::INFINITY, 3.0]), f64::INFINITY);
        assert!(sum(&[f64::INFINITY, 1.0, f64::NEG_INFINITY, 2.0]).is_nan());
    }
}
