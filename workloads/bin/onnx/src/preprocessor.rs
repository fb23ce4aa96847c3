//! Image preprocessing by `preprocessor_config.json`. Each image processor class of Transformers
//! has its own defaults, and its own interpretation of the keys.

mod validation;

use std::ops::RangeInclusive;
use std::path::Path;

use runtime::Failure;
use serde_json::Value;

use crate::options::{ColorOrder, IMAGENET, ImageOptions, SIDE_MAX};
use crate::resize::{ResizeSteps, Target, filter};

/// From this size on, ConvNeXt's processor stretches the image instead of cropping it.
const UNCROPPED: u32 = 384;

/// The default `longest_edge` of detectors.
const LONGEST_EDGE: u32 = 1_333;

/// The part of the resized image that a center crop may keep.
const CROP_PCT: RangeInclusive<f64> = 0.01..=1.0;

/// Pillow's resampling filters.
const BILINEAR: u64 = 2;
const BICUBIC: u64 = 3;

/// Mean and standard deviation of each channel.
type Statistics = [[f32; 3]; 2];
const NONE: Statistics = [[0.0; 3], [1.0; 3]];
const HALF: Statistics = [[0.5; 3], [0.5; 3]];
const CLIP: Statistics =
    [[0.481_454_67, 0.457_827_5, 0.408_210_72], [0.268_629_55, 0.261_302_6, 0.275_777_1]];

/// The defaults of an image processor class.
struct Processor {
    /// The class name without `ImageProcessor`.
    name: &'static str,
    filter: u64,
    statistics: Statistics,
    target: Target,
    /// Whether a single number as `size` means a square, and not the shortest edge.
    is_square: bool,
    crop: u32,
    is_cropped: bool,
}

impl Processor {
    const fn exact(name: &'static str, filter: u64, statistics: Statistics, side: u32) -> Self {
        let target = Target::Exact(side, side);
        Self { name, filter, statistics, target, is_square: true, crop: side, is_cropped: false }
    }

    const fn detector(name: &'static str, side: u32) -> Self {
        let (target, is_cropped) = (Target::Within(side, LONGEST_EDGE), false);
        Self { target, is_cropped, ..Self::shorter(name, BILINEAR, IMAGENET, side) }
    }

    const fn shorter(name: &'static str, filter: u64, statistics: Statistics, side: u32) -> Self {
        let target = Target::Shorter(side);
        Self { name, filter, statistics, target, is_square: false, crop: 224, is_cropped: true }
    }
}

/// The defaults for a file without a known class.
const GENERIC: Processor =
    Processor { is_square: false, ..Processor::exact("", BILINEAR, NONE, 224) };

const CLASSES: &[Processor] = &[
    Processor::detector("ConditionalDetr", 800),
    Processor::detector("DeformableDetr", 800),
    Processor::detector("Detr", 800),
    Processor::detector("Yolos", 800),
    Processor::exact("RTDetr", BILINEAR, NONE, 640),
    Processor::exact("Beit", BICUBIC, HALF, 224),
    Processor::shorter("Bit", BICUBIC, CLIP, 224),
    Processor::exact("Blip", BICUBIC, CLIP, 384),
    Processor::shorter("CLIP", BICUBIC, CLIP, 224),
    Processor::shorter("ChineseCLIP", BICUBIC, CLIP, 224),
    Processor { is_cropped: false, ..Processor::shorter("ConvNext", BICUBIC, HALF, 384) },
    Processor { crop: 224, is_cropped: true, ..Processor::exact("DeiT", BICUBIC, HALF, 256) },
    Processor { crop: 289, ..Processor::exact("EfficientNet", BICUBIC, HALF, 346) },
    Processor::shorter("Levit", BICUBIC, IMAGENET, 224),
    Processor::shorter("MobileNetV1", BILINEAR, HALF, 256),
    Processor::shorter("MobileNetV2", BILINEAR, HALF, 256),
    Processor { crop: 256, ..Processor::shorter("MobileViT", BICUBIC, NONE, 224) },
    Processor::exact("OwlViT", BICUBIC, CLIP, 768),
    Processor::shorter("PoolFormer", BICUBIC, IMAGENET, 224),
    Processor::exact("Pvt", BICUBIC, IMAGENET, 224),
    Processor::exact("Segformer", BILINEAR, IMAGENET, 512),
    Processor { is_square: false, ..Processor::exact("Siglip", BICUBIC, HALF, 224) },
    Processor::exact("ViT", BILINEAR, HALF, 224),
];

/// Applies the file to the image options, if it exists.
pub fn apply(assets: &Path, options: &mut ImageOptions) -> Result<(), Failure> {
    let fields = hf_model::assets::json(assets, "preprocessor_config")?;
    if fields.is_null() {
        return Ok(());
    }
    validation::check(&fields)?;
    let class_name = ["image_processor_type", "feature_extractor_type"];
    let class_name = class_name.iter().find_map(|key| fields[*key].as_str()).unwrap_or_default();
    let name = class_name.trim_end_matches("Pil").trim_end_matches("Fast");
    let name = name.trim_end_matches("ImageProcessor").trim_end_matches("FeatureExtractor");
    let class = CLASSES.iter().find(|class| class.name == name);
    if class.is_none() && !class_name.is_empty() {
        eprintln!(
            "note: preprocessor_config.json names the unknown class `{class_name}`; images are \
             resized and cropped by its sizes, as for most models; `--arg 'image ...'` changes that"
        );
    }
    let config = PreprocessorConfig { fields: &fields, class: class.unwrap_or(&GENERIC) };
    let steps = config.steps();
    (options.size, options.steps) = (steps.size(), Some(steps));
    config.apply_normalization(options);
    Ok(())
}

/// The file, with the defaults of its class.
struct PreprocessorConfig<'a> {
    fields: &'a Value,
    class: &'a Processor,
}

impl PreprocessorConfig<'_> {
    fn flag(&self, key: &str, default: bool) -> bool {
        self.fields[key].as_bool().unwrap_or(default)
    }

    fn steps(&self) -> ResizeSteps {
        let Self { fields, class } = *self;
        let mut crop = (class.crop, class.crop);
        if let Some(Target::Exact(width, height)) = target(&fields["crop_size"], true) {
            crop = (width, height);
        }
        // Without a class, a `crop_size` enables cropping.
        let is_cropped = match class.name {
            "" => fields["crop_size"] != Value::Null,
            _ => class.is_cropped,
        };
        let crop = self.flag("do_center_crop", is_cropped).then_some(crop);
        let is_square = class.is_square || (class.name.is_empty() && crop.is_none());
        let size = target(&fields["size"], is_square).unwrap_or(class.target);
        let max = [&fields["size"]["longest_edge"], &fields["max_size"]];
        let size = match (size, class.target) {
            (Target::Shorter(shorter), Target::Within(_, default)) => {
                Target::Within(shorter, max.into_iter().find_map(side).unwrap_or(default))
            }
            (size, _) => size,
        };
        let steps = ResizeSteps {
            target: if self.flag("do_resize", true) { size } else { Target::Same },
            crop,
            filter: filter(fields["resample"].as_u64().unwrap_or(class.filter)),
        };
        match steps.target {
            Target::Shorter(side) => self.with_crop_margin(side, steps),
            Target::Exact(side, height) if class.name == "PoolFormer" && side == height => {
                self.with_crop_margin(side, steps)
            }
            _ => steps,
        }
    }

    /// Adjusts the steps for classes that resize to a larger size before the center crop.
    fn with_crop_margin(&self, side: u32, steps: ResizeSteps) -> ResizeSteps {
        let resize_edge = |default: f64| {
            let crop_pct = self.fields["crop_pct"].as_f64().filter(|pct| CROP_PCT.contains(pct));
            (f64::from(side) / crop_pct.unwrap_or(default)) as u32
        };
        let has_crop_pct = self.fields["crop_pct"].is_number();
        match self.class.name {
            "ConvNext" if side >= UNCROPPED => {
                ResizeSteps { target: Target::Exact(side, side), ..steps }
            }
            "ConvNext" => {
                let target = Target::Shorter(resize_edge(224.0 / 256.0));
                ResizeSteps { target, crop: Some((side, side)), ..steps }
            }
            "" if has_crop_pct && steps.crop.is_none() => ResizeSteps {
                target: Target::Shorter(resize_edge(1.0)),
                crop: Some((side, side)),
                ..steps
            },
            "PoolFormer" => ResizeSteps { target: Target::Shorter(resize_edge(0.9)), ..steps },
            "Levit" => {
                let side = (256.0 / 224.0 * f64::from(side)) as u32;
                ResizeSteps { target: Target::Shorter(side), ..steps }
            }
            _ => steps,
        }
    }

    /// Sets rescaling, normalization and channel order.
    fn apply_normalization(&self, options: &mut ImageOptions) {
        let Self { fields, class } = *self;
        let is_efficientnet = class.name == "EfficientNet";
        let factor = fields["rescale_factor"].as_f64().unwrap_or(1.0 / 255.0);
        let white = if self.flag("do_rescale", true) { (255.0 * factor) as f32 } else { 255.0 };
        let offset = if is_efficientnet && self.flag("rescale_offset", false) { 1.0 } else { 0.0 };
        options.range = Some((-offset, white - offset));
        let [mean, std] = class.statistics;
        let std = channels(&fields["image_std"]).unwrap_or(std.into());
        // MobileViT's processor never normalizes, whatever the file says.
        if self.flag("do_normalize", true) && class.name != "MobileViT" {
            options.mean = channels(&fields["image_mean"]).unwrap_or(mean.into());
            options.std = std.clone();
        }
        if is_efficientnet && self.flag("include_top", true) {
            let each = |at: usize| options.std[at % options.std.len()];
            let twice = std.iter().enumerate().map(|(at, one)| one * each(at));
            options.std = twice.collect();
        }
        if self.flag("do_flip_channel_order", class.name == "MobileViT") {
            options.colors = Some(ColorOrder::Bgr);
        }
    }
}

/// Parses one number for all channels, or three.
fn channels(value: &Value) -> Option<Vec<f32>> {
    let numbers = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    if !matches!(numbers.len(), 1 | 3) {
        return None;
    }
    numbers.iter().map(|number| Some(number.as_f64()? as f32)).collect()
}

fn side(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok().filter(|side| (1..=SIDE_MAX).contains(side))
}

/// Parses a size: width and height, `[height, width]`, `shortest_edge`, or a single number.
fn target(value: &Value, is_square: bool) -> Option<Target> {
    let both = side(&value["width"]).zip(side(&value["height"]));
    let both = both.or_else(|| side(&value[1]).zip(side(&value[0])));
    let both = both.or_else(|| side(value).filter(|_| is_square).map(|side| (side, side)));
    let shorter = || side(value).or_else(|| side(&value["shortest_edge"])).map(Target::Shorter);
    both.map(|(width, height)| Target::Exact(width, height)).or_else(shorter)
}
