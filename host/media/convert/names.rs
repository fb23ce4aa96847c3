//! The names that tell the outputs of one input apart, such as `picture.webp` or `film-720.mp4`.

use request::check::is_number;
use runtime::Failure;
use runtime::outputs::require_distinct;

use super::kind::MediaKind;
use crate::options::{check_conversion, check_images};
use compute_jobs::job::IMAGE;
use compute_layout::{MediaConverter, format_of};

/// Returns the name of each output. Several outputs of one format get their size into the name.
pub fn of(all: &[String], converter: MediaConverter) -> Vec<String> {
    // Several images come as an archive, with the names that the workload has chosen.
    let is_archive = converter == MediaConverter::Image && all.len() > 1;
    if is_archive && let Ok(names) = check_images(all) {
        return names;
    }
    let given = |to: &str| {
        to.split_whitespace().next().filter(|name| name.contains('.')).map(str::to_owned)
    };
    let name = |to: &String| {
        let format = format_of(to);
        let alike = all.iter().filter(|other| given(other).is_none() && format_of(other) == format);
        let size = to.split_whitespace().skip(1).find(|option| is_number(option));
        match size.filter(|_| alike.count() > 1) {
            Some(size) => format!("{}-{size}.{format}", converter.default_stem()),
            None => format!("{}.{format}", converter.default_stem()),
        }
    };
    all.iter().map(|to| given(to).unwrap_or_else(|| name(to))).collect()
}

/// Checks the options of all outputs, and that their names differ.
pub fn check(all: &[String], kind: &MediaKind) -> Result<(), Failure> {
    if kind.is_of_videos() {
        all.iter().try_for_each(|to| check_conversion(to))?;
        require_distinct(of(all, kind.converter).iter().map(String::as_str))
    } else if kind.module.name == IMAGE.name {
        check_images(all).map(drop)
    } else {
        request::audio::parse(all).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::kind::VIDEOS;

    #[test]
    fn several_sizes_of_a_video_have_names_of_their_own() {
        let all = ["mp4 720", "MP4 fps=5 640x", "mp4", "small.mp4 90", "webm 720", "opus 24k"];
        let all = all.map(str::to_owned);
        let expected = "film-720.mp4 film-640x.mp4 film.mp4 small.mp4 film.webm film.opus";
        assert_eq!(of(&all, MediaConverter::Video).join(" "), expected);
        assert_eq!(check(&all, &VIDEOS), Ok(()));
        let alike = ["jpg 64 at=1s", "jpg 64 at=2s"].map(str::to_owned);
        assert!(check(&alike, &VIDEOS).unwrap_err().to_string().contains("its own name"));
    }
}
