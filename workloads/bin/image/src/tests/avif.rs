use super::{converted, scene, written};
use crate::avif::{halved, quantizer};
use image::{DynamicImage, ImageFormat};

#[test]
fn more_quality_is_never_coarser() {
    let quantizers: Vec<_> = (0..=100).map(quantizer).collect();
    assert!(quantizers.is_sorted_by(|worse, better| worse >= better), "{quantizers:?}");
    // With 0, libaom would write all samples without loss.
    assert_eq!((quantizers[0], quantizers[80], quantizers[100]), (61, 27, 1));
}

#[test]
fn half_the_colours_are_means() {
    assert_eq!(halved(&[10, 20, 1, 30, 41, 2, 5, 8, 9], 3), [25, 2, 7, 9]);
    assert_eq!(halved(&[7], 1), [7]);
}

#[test]
fn each_size_and_kind_of_picture_becomes_an_avif() {
    for (width, height) in [(1, 1), (1, 70), (65, 3), (130, 67)] {
        let colours = DynamicImage::from(scene(width, height));
        let mut clear = colours.to_rgba8();
        clear.pixels_mut().for_each(|pixel| pixel[3] = pixel[0] / 2);
        let (grey, clear) = (colours.to_luma8().into(), DynamicImage::from(clear));
        for picture in [&colours, &grey, &clear, &clear.to_luma_alpha16().into()] {
            let png = written(picture, ImageFormat::Png);
            let [plain, slow] =
                ["avif", "avif speed=4"].map(|word| converted(&png, &[word]).unwrap().remove(0).1);
            for file in [plain, slow] {
                assert_eq!(&file[4..12], b"ftypavif");
                let size = [&b"ispe\0\0\0\0"[..], &width.to_be_bytes(), &height.to_be_bytes()];
                assert!(file.windows(16).any(|part| part == size.concat()), "{width}x{height}");
                let has_alpha = file.windows(4).any(|part| part == b"auxC");
                assert_eq!(has_alpha, picture.color().has_alpha(), "{:?}", picture.color());
            }
        }
    }
}
