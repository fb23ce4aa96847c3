use super::{converted, gradient, written};
use crate::avif::{quantizer, subsample};
use image::{DynamicImage, ImageFormat};

#[test]
fn a_higher_quality_never_has_a_higher_quantizer() {
    let quantizers: Vec<_> = (0..=100).map(quantizer).collect();
    assert!(quantizers.is_sorted_by(|worse, better| worse >= better), "{quantizers:?}");
    // With 0, libaom would be lossless.
    assert_eq!((quantizers[0], quantizers[80], quantizers[100]), (61, 27, 1));
}

#[test]
fn subsampling_averages_blocks_of_2x2() {
    assert_eq!(subsample(&[10, 20, 1, 30, 41, 2, 5, 8, 9], 3), [25, 2, 7, 9]);
    assert_eq!(subsample(&[7], 1), [7]);
}

#[test]
fn each_size_and_kind_of_image_becomes_an_avif() {
    for (width, height) in [(1, 1), (1, 70), (65, 3), (130, 67)] {
        let colors = DynamicImage::from(gradient(width, height));
        let mut translucent = colors.to_rgba8();
        translucent.pixels_mut().for_each(|pixel| pixel[3] = pixel[0] / 2);
        let (gray, translucent) = (colors.to_luma8().into(), DynamicImage::from(translucent));
        for image in [&colors, &gray, &translucent, &translucent.to_luma_alpha16().into()] {
            let png = written(image, ImageFormat::Png);
            let [plain, slow] = ["avif", "avif speed=4"]
                .map(|argument| converted(&png, &[argument]).unwrap().remove(0).1);
            for file in [plain, slow] {
                assert_eq!(&file[4..12], b"ftypavif");
                let size = [&b"ispe\0\0\0\0"[..], &width.to_be_bytes(), &height.to_be_bytes()];
                assert!(file.windows(16).any(|part| part == size.concat()), "{width}x{height}");
                let has_alpha = file.windows(4).any(|part| part == b"auxC");
                assert_eq!(has_alpha, image.color().has_alpha(), "{:?}", image.color());
            }
        }
    }
}
