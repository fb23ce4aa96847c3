//! Shares of a resource of fixed size that several owners use concurrently, such as memory, slots
//! or disk space.
//!
//! An owner can use at most nine tenths of what the other owners leave. So a single owner
//! holds at most nine tenths, a second one nine tenths of the rest, and so on. While `n` owners
//! hold something, a tenth to the power of `n` is free, whatever the order of their reservations.
//! (Dynamic thresholds: Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory
//! packet switches", 1998.)

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// Ratio between the maximum that an owner may hold and the amount that it leaves free.
const HELD_TO_FREE_MAX: u64 = 9;

/// Step in which memory is reserved as bytes arrive. It is small compared to a body's limit, and
/// large compared to a network packet.
pub const STEP_BYTES: u64 = 64 << 10;

/// Holder of shares: a token, a peer, a network address.
pub trait Owner: Clone + Eq + Hash {
    /// Returns whether the rule of shares applies. The node's owner may reserve everything that is
    /// free.
    fn is_bounded(&self) -> bool {
        true
    }
}

/// Accounting of shares, by owner. Each operation is O(1). Memory use is proportional to the number
/// of owners that hold something.
#[derive(Clone, Debug)]
pub struct Shares<K> {
    capacity: u64,
    reserved: u64,
    by_owner: HashMap<K, u64>,
}

/// Error of a reservation: the amount is not free, or exceeds the share of this owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the amount exceeds what is free, or the share of this owner")]
pub struct ShareRefused;

impl<K: Owner> Shares<K> {
    pub fn new(capacity: u64) -> Self {
        Self { capacity, reserved: 0, by_owner: HashMap::new() }
    }

    /// Reserves `amount` for `owner`. An owner that holds nothing may reserve one unit as long as
    /// one is free.
    pub fn reserve(&mut self, owner: &K, amount: u64) -> Result<(), ShareRefused> {
        if amount == 0 {
            return Ok(());
        }
        let own = self.held_by(owner).checked_add(amount).ok_or(ShareRefused)?;
        let reserved = self
            .reserved
            .checked_add(amount)
            .filter(|reserved| *reserved <= self.capacity)
            .ok_or(ShareRefused)?;
        let free = self.capacity - reserved;
        if owner.is_bounded() && own > HELD_TO_FREE_MAX.saturating_mul(free).max(1) {
            return Err(ShareRefused);
        }
        self.reserved = reserved;
        self.by_owner.insert(owner.clone(), own);
        Ok(())
    }

    /// Restores what `owner` held before a restart, even if that exceeds its share.
    pub fn restore(&mut self, owner: &K, amount: u64) {
        if amount > 0 {
            self.reserved = self.reserved.saturating_add(amount);
            let own = self.by_owner.entry(owner.clone()).or_default();
            *own = own.saturating_add(amount);
        }
    }

    /// Releases `amount` of what `owner` holds.
    pub fn release(&mut self, owner: &K, amount: u64) {
        let Some(own) = self.by_owner.get_mut(owner) else { return };
        let amount = amount.min(*own);
        self.reserved -= amount;
        *own -= amount;
        if *own == 0 {
            self.by_owner.remove(owner);
        }
    }

    /// Returns the sum over all owners.
    pub const fn reserved(&self) -> u64 {
        self.reserved
    }

    /// Returns the amount that `owner` holds.
    pub fn held_by(&self, owner: &K) -> u64 {
        self.by_owner.get(owner).copied().unwrap_or(0)
    }

    /// Returns the most that `owner` can hold while nobody else holds anything.
    pub fn max_of(&self, owner: &K) -> u64 {
        let bounded = self.capacity - self.capacity.div_ceil(HELD_TO_FREE_MAX + 1);
        if owner.is_bounded() { bounded } else { self.capacity }
    }
}

/// [`Shares`] for several threads. Dropping a [`Share`] releases it.
pub struct Pool<K: Owner>(Arc<Mutex<Shares<K>>>);

impl<K: Owner> Clone for Pool<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K: Owner> Pool<K> {
    pub fn new(capacity: u64) -> Self {
        Self(Arc::new(Mutex::new(Shares::new(capacity))))
    }

    pub fn reserve(&self, owner: &K, amount: u64) -> Result<Share<K>, ShareRefused> {
        self.lock().reserve(owner, amount)?;
        Ok(Share { pool: self.clone(), owner: owner.clone(), amount })
    }

    /// Returns what `owner` held before a restart, even if that exceeds its share.
    pub fn restore(&self, owner: &K, amount: u64) -> Share<K> {
        self.lock().restore(owner, amount);
        Share { pool: self.clone(), owner: owner.clone(), amount }
    }

    /// Returns the most that `owner` can hold while nobody else holds anything.
    pub fn max_of(&self, owner: &K) -> u64 {
        self.lock().max_of(owner)
    }

    pub fn reserved(&self) -> u64 {
        self.lock().reserved()
    }

    pub fn held_by(&self, owner: &K) -> u64 {
        self.lock().held_by(owner)
    }

    fn lock(&self) -> MutexGuard<'_, Shares<K>> {
        self.0.lock()
    }
}

/// A part of a [`Pool`], held by one owner.
pub struct Share<K: Owner> {
    pool: Pool<K>,
    owner: K,
    amount: u64,
}

impl<K: Owner> Share<K> {
    pub const fn amount(&self) -> u64 {
        self.amount
    }

    /// Reserves `more` in addition. On an error, the share stays unchanged.
    pub fn grow(&mut self, more: u64) -> Result<(), ShareRefused> {
        self.pool.lock().reserve(&self.owner, more)?;
        self.amount += more;
        Ok(())
    }

    /// Grows the share to at least `bytes`, in whole steps of [`STEP_BYTES`].
    pub fn grow_to(&mut self, bytes: u64) -> Result<(), ShareRefused> {
        if bytes <= self.amount {
            return Ok(());
        }
        let needed = bytes.checked_next_multiple_of(STEP_BYTES).ok_or(ShareRefused)?;
        self.grow(needed - self.amount)
    }

    /// Sets the share to what its owner holds now, even if that exceeds the limit.
    pub fn set(&mut self, amount: u64) {
        self.shrink_to(amount);
        self.pool.lock().restore(&self.owner, amount - self.amount);
        self.amount = amount;
    }

    /// Releases the amount above `amount`.
    pub fn shrink_to(&mut self, amount: u64) {
        if let Some(less) = self.amount.checked_sub(amount) {
            self.pool.lock().release(&self.owner, less);
            self.amount = amount;
        }
    }
}

impl<K: Owner> Drop for Share<K> {
    fn drop(&mut self) {
        self.pool.lock().release(&self.owner, self.amount);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Owner 0 is the node's owner.
    impl Owner for u8 {
        fn is_bounded(&self) -> bool {
            *self != 0
        }
    }

    #[test]
    fn each_owner_can_reserve_nine_tenths_of_the_rest() {
        let mut shares = Shares::new(10_000);
        let mut fill = |owner: u8| (0..).take_while(|_| shares.reserve(&owner, 1).is_ok()).count();
        assert_eq!([fill(1), fill(2), fill(3), fill(0)], [9_000, 900, 90, 10]);
        assert_eq!((fill(1), fill(0)), (0, 0));
    }

    #[test]
    fn a_single_unit_goes_to_the_first_owner() {
        let mut shares = Shares::new(1);
        assert_eq!((shares.reserve(&1, 1), shares.reserve(&2, 1)), (Ok(()), Err(ShareRefused)));
        shares.release(&1, 1);
        assert_eq!(shares.reserve(&2, 1), Ok(()));
    }

    #[test]
    fn amounts_beyond_any_capacity_are_refused() {
        let mut shares = Shares::new(u64::MAX);
        assert_eq!(shares.reserve(&0, u64::MAX), Ok(()));
        assert_eq!(
            (shares.reserve(&0, 1), shares.reserve(&0, u64::MAX)),
            (Err(ShareRefused), Err(ShareRefused))
        );
        let pool = Pool::new(100);
        let mut share = pool.reserve(&0, 1).unwrap();
        assert_eq!(
            (share.grow(u64::MAX), share.grow_to(u64::MAX), share.amount()),
            (Err(ShareRefused), Err(ShareRefused), 1)
        );
    }

    #[test]
    fn a_share_grows_in_steps_and_is_released_on_drop() {
        let pool = Pool::new(100 * STEP_BYTES);
        let mut share = pool.reserve(&1, 0).unwrap();
        share.grow_to(1).unwrap();
        share.grow_to(STEP_BYTES).unwrap();
        assert_eq!((share.amount(), pool.held_by(&1)), (STEP_BYTES, STEP_BYTES));
        share.grow_to(STEP_BYTES + 1).unwrap();
        assert_eq!(pool.reserved(), 2 * STEP_BYTES);
        assert_eq!(share.grow_to(91 * STEP_BYTES), Err(ShareRefused));
        share.shrink_to(7);
        assert_eq!((share.amount(), pool.reserved()), (7, 7));
        for amount in [101 * STEP_BYTES, 8] {
            share.set(amount);
            assert_eq!((share.amount(), pool.reserved()), (amount, amount));
        }
        drop(share);
        assert_eq!(
            (pool.reserved(), pool.lock().by_owner.len()),
            (0, 0),
            "an owner that holds nothing uses no memory"
        );
    }

    #[test]
    fn a_restored_share_may_exceed_the_limit() {
        let mut shares = Shares::new(10);
        shares.restore(&1, 15);
        assert_eq!((shares.reserved(), shares.reserve(&2, 1)), (15, Err(ShareRefused)));
        shares.release(&1, 15);
        assert_eq!(shares.reserve(&2, 9), Ok(()));
    }

    #[derive(Clone, Debug)]
    enum Step {
        Reserve(u8, u64),
        Release(u8, u64),
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let step = (1..5u8, 0..600u64, any::<bool>()).prop_map(|(owner, amount, is_reserve)| {
            if is_reserve { Step::Reserve(owner, amount) } else { Step::Release(owner, amount) }
        });
        prop::collection::vec(step, 0..200)
    }

    proptest! {
        /// The guaranteed part: after any operations of `n` owners, one more owner can reserve nine
        /// tenths of a tenth to the power of `n`. A released amount is free at once.
        #[test]
        fn each_further_owner_has_a_guaranteed_part(capacity in 1..100_000u64, steps in steps()) {
            let mut shares = Shares::new(capacity);
            let mut model: HashMap<u8, u64> = HashMap::new();
            for step in steps {
                match step {
                    Step::Reserve(owner, amount) => {
                        if shares.reserve(&owner, amount).is_ok() {
                            *model.entry(owner).or_default() += amount;
                        }
                    }
                    Step::Release(owner, amount) => {
                        let own = model.entry(owner).or_default();
                        let amount = amount.min(*own);
                        *own -= amount;
                        shares.release(&owner, amount);
                    }
                }
                let holding: Vec<u64> = model.values().copied().filter(|own| *own > 0).collect();
                prop_assert_eq!(shares.reserved(), holding.iter().sum::<u64>());
                prop_assert_eq!(shares.by_owner.len(), holding.len());
                let free = capacity - shares.reserved();
                let guaranteed = capacity / 10u64.pow(u32::try_from(holding.len()).unwrap());
                prop_assert!(free >= guaranteed, "{free} of {capacity}, {} owners", holding.len());
                let part = guaranteed * 9 / 10;
                let mut late = shares.clone();
                prop_assert_eq!(late.reserve(&9, part), Ok(()));
                prop_assert_eq!(late.reserve(&0, free - part), Ok(()), "the node's owner may use \
                the rest");
            }
        }
    }
}
