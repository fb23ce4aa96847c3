//! Order of the pictures: decoders return them as they are coded, and films show them by time.

use crate::picture::Picture;
use film::part::Head;
use std::collections::BTreeMap;

/// Pictures that wait for an earlier one. H.264 and HEVC keep at most 16, so beyond that the
/// earlier one does not come.
const WAITING_MAX: usize = 16;

/// Longest time of a picture, which encoders add to others.
const TICKS_MAX: i64 = i32::MAX as i64;

/// A picture that is shown, from a time to the next picture.
pub struct Shown {
    pub picture: Picture,
    pub time: i64,
    pub ticks: u32,
}

pub struct Order {
    /// For each frame, its place among the shown ones.
    places: Vec<Option<usize>>,
    /// Times of all shown frames, and the end of the last one.
    times: Vec<i64>,
    next: usize,
    /// Pictures by their places. `None` is a frame without one.
    waiting: BTreeMap<usize, Option<Picture>>,
}

impl Order {
    pub fn new(head: &Head) -> Self {
        let mut shown: Vec<usize> =
            (0..head.frames.len()).filter(|index| head.frames[*index].is_shown).collect();
        shown.sort_by_key(|index| head.frames[*index].time);
        let mut places = vec![None; head.frames.len()];
        shown.iter().enumerate().for_each(|(place, index)| places[*index] = Some(place));
        let times = shown.iter().map(|index| head.frames[*index].time).chain([head.end]).collect();
        Self { places, times, next: 0, waiting: BTreeMap::new() }
    }

    /// Returns how many frames are shown.
    pub fn len(&self) -> usize {
        self.times.len() - 1
    }

    /// Adds what the decoder has made of a frame, by its number in the order of decoding.
    pub fn add(&mut self, frame: usize, picture: Option<Picture>) {
        if let Some(place) = self.places[frame].filter(|place| *place >= self.next) {
            self.waiting.insert(place, picture);
        }
    }

    /// Returns the next picture in the order of their times, if no earlier one can come.
    pub fn next(&mut self) -> Option<Shown> {
        while self.waiting.contains_key(&self.next) || self.waiting.len() > WAITING_MAX {
            if let Some(shown) = self.pop() {
                return Some(shown);
            }
        }
        None
    }

    /// Returns the next picture after the end of the film.
    pub fn last(&mut self) -> Option<Shown> {
        while !self.waiting.is_empty() {
            if let Some(shown) = self.pop() {
                return Some(shown);
            }
        }
        None
    }

    fn pop(&mut self) -> Option<Shown> {
        let (place, picture) = self.waiting.pop_first()?;
        self.next = place + 1;
        let (time, end) = (self.times[place], self.times[place + 1]);
        // Two frames can have one time, and a damaged part its end before them.
        let ticks = end.saturating_sub(time).clamp(1, TICKS_MAX) as u32;
        picture.map(|picture| Shown { picture, time, ticks })
    }
}
