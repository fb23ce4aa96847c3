//! Infers the presentation times that containers such as AVI and MPEG-PS do not store.

/// The stored times of a frame, in nanoseconds, and its place in presentation order.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    pub pts: Option<i64>,
    pub dts: i64,
    pub order: Order,
}

#[derive(Clone, Copy, Debug)]
pub enum Order {
    /// H.264 and HEVC: the picture order count, which restarts at each IDR frame.
    Counted {
        is_idr: bool,
        count: i32,
    },
    /// Older codecs show a reference frame after the B-frames that follow it.
    Reference,
    Bidirectional,
}

/// Returns the presentation time of each frame. Both lists are in decode order.
pub fn presentation_times(frames: &[Timing]) -> Vec<i64> {
    if let Some(stored) = frames.iter().map(|frame| frame.pts).collect() {
        return stored;
    }
    let mut group = 0_u32;
    let key = |(index, frame): (usize, &Timing)| {
        let (starts_group, count) = match frame.order {
            Order::Counted { is_idr, count } => (is_idr, count),
            Order::Reference => (true, 1),
            Order::Bidirectional => (false, 0),
        };
        group += u32::from(starts_group);
        (group, count, index)
    };
    let mut shown: Vec<_> = frames.iter().enumerate().map(key).collect();
    shown.sort_unstable();
    // The n-th frame is shown a constant delay after the n-th frame is decoded.
    let delay_of = |rank: usize| Some(frames[shown[rank].2].pts? - frames[rank].dts);
    let mut delay = (0..frames.len()).find_map(delay_of).unwrap_or(0);
    let mut times = vec![0; frames.len()];
    for (rank, (_, _, index)) in shown.iter().enumerate() {
        delay = delay_of(rank).unwrap_or(delay);
        times[*index] = frames[rank].dts + delay;
    }
    times
}

#[cfg(test)]
mod tests {
    use super::*;

    fn times(frames: impl IntoIterator<Item = (Order, Option<i64>)>) -> Vec<i64> {
        let timing = |(dts, (order, pts))| Timing { pts, dts, order };
        presentation_times(&(0..).zip(frames).map(timing).collect::<Vec<_>>())
    }

    #[test]
    fn b_frames_are_shown_before_their_reference() {
        let (p, b) = (Order::Reference, Order::Bidirectional);
        assert_eq!(times([p, p, b, b, p].map(|order| (order, None))), [0, 3, 1, 2, 4]);
        assert_eq!(times([(p, None), (p, Some(4)), (b, None), (b, None)]), [1, 4, 2, 3]);
    }

    #[test]
    fn order_counts_restart_at_an_idr_frame() {
        let frame = |count| (Order::Counted { is_idr: count == 0, count }, None);
        assert_eq!(times([0, 8, 4, 2, 6, 0, 2].map(frame)), [0, 4, 2, 1, 3, 5, 6]);
    }
}
