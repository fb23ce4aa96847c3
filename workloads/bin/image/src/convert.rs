//! The pipeline: decodes each requested page once, then resizes and encodes it for each output.

use crate::encode::{self, Metadata};
use crate::geometry::Plan;
use crate::request::Output;
use image_decode::{color, exif};
use runtime::Failure;

/// Passes each output's bytes to `write`, in the order of the pages.
pub fn convert(
    input: &[u8],
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (pages, name) = (image_decode::page_count(input), &outputs[0].name);
    if pages > 1 && outputs.iter().all(|output| output.page.is_none()) {
        eprintln!("{name} is page 1 of {pages}; add page=2 for the next one");
    }
    let mut wanted: Vec<usize> = outputs.iter().map(Output::page).collect();
    wanted.sort_unstable();
    wanted.dedup();
    if let Some(page) = wanted.iter().find(|page| **page > pages) {
        return Err(Failure::Usage(format!(
            "there is no page {page}: the image has {pages}; only a TIFF can have several"
        )));
    }
    for page in wanted {
        let outputs: Vec<&Output> = outputs.iter().filter(|output| output.page() == page).collect();
        convert_page(input, page, &outputs, &mut write)?;
    }
    let frames = image_decode::frame_count(input);
    if frames > 1 {
        eprintln!("{name} is the first of {frames} frames; animated images become still images");
    }
    Ok(())
}

fn convert_page(
    input: &[u8],
    page: usize,
    outputs: &[&Output],
    write: &mut impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let source = image_decode::open(input, page)?;
    let plans: Vec<Plan> =
        outputs.iter().map(|output| Plan::new(source.size(), output)).collect::<Result<_, _>>()?;
    let scale = plans.iter().map(Plan::scale).fold(0.0, f64::max);
    let image = source.decode(scale)?;
    image.notes.iter().for_each(|note| eprintln!("{note}"));
    for (output, plan) in outputs.iter().zip(&plans) {
        let pixels = color::to_srgb(plan.resize(&image.pixels)?, image.profile.as_ref());
        let keeps_size = plan.scale() == 1.0;
        let resolution = image.resolution.filter(|_| output.keep_exif || keeps_size);
        let exif = image.exif.clone().or_else(|| resolution.as_ref().map(exif::from_resolution));
        let exif = exif.filter(|_| output.keep_exif);
        let metadata = Metadata { exif: exif.as_deref(), resolution };
        write(output, &encode::encode(pixels, &metadata, output)?)?;
    }
    Ok(())
}
