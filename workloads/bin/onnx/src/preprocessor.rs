//! How pictures become tensors, as `preprocessor_config.json` says it: the file that a hub has
//! beside a model. Transformers has a class of its own for each family of models, which decides
//! what the keys mean and what stands for a missing one.

use std::path::Path;

use serde_json::Value;

use crate::failure::note;
use crate::model::settings;
use crate::request::{Colours, Image, SIDE_MAX};
use crate::steps::{Steps, Target, filter};

/// From this size on, the class for ConvNeXt stretches a picture and does not crop it.
const UNCROPPED: u32 = 384;

/// The most that detectors get of the longer side, if their file does not say it.
const LONGER_SIDE: u32 = 1_333;

/// Numbers of filters in Pillow.
const BILINEAR: u64 = 2;
const BICUBIC: u64 = 3;

/// Mean and deviation of each colour.
type Statistics = [[f32; 3]; 2];
const NONE: Statistics = [[0.0; 3], [1.0; 3]];
const HALF: Statistics = [[0.5; 3], [0.5; 3]];
const IMAGENET: Statistics = [[0.485, 0.456, 0.406], [0.229, 0.224, 0.225]];
const CLIP: Statistics =
    [[0.481_454_67, 0.457_827_5, 0.408_210_72], [0.268_629_55, 0.261_302_6, 0.275_777_1]];

/// What a class has for the keys that a file leaves out.
struct Family {
    /// The name of the class, without `ImageProcessor`.
    name: &'static str,
    filter: u64,
    statistics: Statistics,
    target: Target,
    /// Whether a size of one number is that of a square, and not of the shorter side.
    is_square: bool,
    crop: u32,
    is_cropped: bool,
}

impl Family {
    const fn exact(name: &'static str, filter: u64, statistics: Statistics, side: u32) -> Self {
        let target = Target::Exact(side, side);
        Self { name, filter, statistics, target, is_square: true, crop: side, is_cropped: false }
    }

    const fn detector(name: &'static str, side: u32) -> Self {
        let (target, is_cropped) = (Target::Within(side, LONGER_SIDE), false);
        Self { target, is_cropped, ..Self::shorter(name, BILINEAR, IMAGENET, side) }
    }

    const fn shorter(name: &'static str, filter: u64, statistics: Statistics, side: u32) -> Self {
        let target = Target::Shorter(side);
        Self { name, filter, statistics, target, is_square: false, crop: 224, is_cropped: true }
    }
}

/// For files that name no class.
const USUAL: Family = Family { is_square: false, ..Family::exact("", BILINEAR, NONE, 224) };

const FAMILIES: &[Family] = &[
    Family::detector("ConditionalDetr", 800),
    Family::detector("DeformableDetr", 800),
    Family::detector("Detr", 800),
    Family::detector("Yolos", 800),
    Family::exact("RTDetr", BILINEAR, NONE, 640),
    Family::exact("Beit", BICUBIC, HALF, 224),
    Family::shorter("Bit", BICUBIC, CLIP, 224),
    Family::exact("Blip", BICUBIC, CLIP, 384),
    Family::shorter("CLIP", BICUBIC, CLIP, 224),
    Family::shorter("ChineseCLIP", BICUBIC, CLIP, 224),
    Family { is_cropped: false, ..Family::shorter("ConvNext", BICUBIC, HALF, 384) },
    Family { crop: 224, is_cropped: true, ..Family::exact("DeiT", BICUBIC, HALF, 256) },
    Family { crop: 289, ..Family::exact("EfficientNet", BICUBIC, HALF, 346) },
    Family::shorter("Levit", BICUBIC, IMAGENET, 224),
    Family::shorter("MobileNetV1", BILINEAR, HALF, 256),
    Family::shorter("MobileNetV2", BILINEAR, HALF, 256),
    Family { crop: 256, ..Family::shorter("MobileViT", BICUBIC, NONE, 224) },
    Family::exact("OwlViT", BICUBIC, CLIP, 768),
    Family::shorter("PoolFormer", BICUBIC, IMAGENET, 224),
    Family::exact("Pvt", BICUBIC, IMAGENET, 224),
    Family::exact("Segformer", BILINEAR, IMAGENET, 512),
    Family { is_square: false, ..Family::exact("Siglip", BICUBIC, HALF, 224) },
    Family::exact("ViT", BILINEAR, HALF, 224),
];

/// Changes how pictures are read, where the file says so.
pub fn apply(assets: &Path, image: &mut Image) {
    let settings = settings(assets, "preprocessor_config");
    if !settings.is_object() {
        return;
    }
    let class = ["image_processor_type", "feature_extractor_type"];
    let class = class.iter().find_map(|key| settings[*key].as_str()).unwrap_or_default();
    let name = class.trim_end_matches("Pil").trim_end_matches("Fast");
    let name = name.trim_end_matches("ImageProcessor").trim_end_matches("FeatureExtractor");
    let family = FAMILIES.iter().find(|family| family.name == name);
    if family.is_none() && !class.is_empty() {
        note(&format!(
            "preprocessor_config.json is for `{class}`, which is not known here; pictures are \
             resized and cropped by its sizes, as for most models; `--arg 'image ...'` changes that"
        ));
    }
    let file = File { settings: &settings, family: family.unwrap_or(&USUAL) };
    let steps = file.steps();
    (image.size, image.steps) = (steps.size(), Some(steps));
    file.scale(image);
}

/// The file, and what stands for its missing keys.
struct File<'a> {
    settings: &'a Value,
    family: &'a Family,
}

impl File<'_> {
    fn is_on(&self, key: &str, otherwise: bool) -> bool {
        self.settings[key].as_bool().unwrap_or(otherwise)
    }

    fn steps(&self) -> Steps {
        let Self { settings, family } = *self;
        let mut crop = (family.crop, family.crop);
        if let Some(Target::Exact(width, height)) = target(&settings["crop_size"], true) {
            crop = (width, height);
        }
        // A file without a class has a size for each step that it wants.
        let is_cropped = match family.name {
            "" => settings["crop_size"] != Value::Null,
            _ => family.is_cropped,
        };
        let crop = self.is_on("do_center_crop", is_cropped).then_some(crop);
        let is_square = family.is_square || (family.name.is_empty() && crop.is_none());
        let size = target(&settings["size"], is_square).unwrap_or(family.target);
        let most = [&settings["size"]["longest_edge"], &settings["max_size"]];
        let size = match (size, family.target) {
            (Target::Shorter(shorter), Target::Within(_, usual)) => {
                Target::Within(shorter, most.into_iter().find_map(side).unwrap_or(usual))
            }
            (size, _) => size,
        };
        let steps = Steps {
            target: if self.is_on("do_resize", true) { size } else { Target::Same },
            crop,
            filter: filter(settings["resample"].as_u64().unwrap_or(family.filter)),
        };
        match steps.target {
            Target::Shorter(side) => self.enlarged(side, steps),
            Target::Exact(side, height) if family.name == "PoolFormer" && side == height => {
                self.enlarged(side, steps)
            }
            _ => steps,
        }
    }

    /// Changes the steps for the classes that first make a picture larger than their size, so that
    /// its edge can be cut off.
    fn enlarged(&self, side: u32, steps: Steps) -> Steps {
        let part = |usual: f64| {
            let part =
                self.settings["crop_pct"].as_f64().filter(|part| (0.01..=1.0).contains(part));
            (f64::from(side) / part.unwrap_or(usual)) as u32
        };
        let has_part = self.settings["crop_pct"].is_number();
        match self.family.name {
            "ConvNext" if side >= UNCROPPED => Steps { target: Target::Exact(side, side), ..steps },
            "ConvNext" => {
                let target = Target::Shorter(part(224.0 / 256.0));
                Steps { target, crop: Some((side, side)), ..steps }
            }
            "" if has_part && steps.crop.is_none() => {
                Steps { target: Target::Shorter(part(1.0)), crop: Some((side, side)), ..steps }
            }
            "PoolFormer" => Steps { target: Target::Shorter(part(0.9)), ..steps },
            "Levit" => {
                let side = (256.0 / 224.0 * f64::from(side)) as u32;
                Steps { target: Target::Shorter(side), ..steps }
            }
            _ => steps,
        }
    }

    /// Sets how a colour becomes a number.
    fn scale(&self, image: &mut Image) {
        let Self { settings, family } = *self;
        let is_efficient = family.name == "EfficientNet";
        let factor = settings["rescale_factor"].as_f64().unwrap_or(1.0 / 255.0);
        let white = if self.is_on("do_rescale", true) { (255.0 * factor) as f32 } else { 255.0 };
        let offset = if is_efficient && self.is_on("rescale_offset", false) { 1.0 } else { 0.0 };
        image.range = Some((-offset, white - offset));
        let channels = |key: &str, usual: [f32; 3]| -> Vec<f32> {
            let list = settings[key].as_array().into_iter().flatten();
            let numbers: Vec<f32> = list.filter_map(|one| Some(one.as_f64()? as f32)).collect();
            if matches!(numbers.len(), 1 | 3) { numbers } else { usual.into() }
        };
        let [mean, deviation] = family.statistics;
        let deviation = Some(channels("image_std", deviation));
        let deviation = deviation.filter(|all| all.iter().all(|one| *one != 0.0));
        let deviation = deviation.unwrap_or(vec![1.0]);
        // This class never subtracts a mean, whatever the file has.
        if self.is_on("do_normalize", true) && family.name != "MobileViT" {
            image.mean = channels("image_mean", mean);
            image.deviation = deviation.clone();
        }
        if is_efficient && self.is_on("include_top", true) {
            let each = |at: usize| image.deviation[at % image.deviation.len()];
            let twice = deviation.iter().enumerate().map(|(at, one)| one * each(at));
            image.deviation = twice.collect();
        }
        if self.is_on("do_flip_channel_order", family.name == "MobileViT") {
            image.colours = Some(Colours::Bgr);
        }
    }
}

fn side(value: &Value) -> Option<u32> {
    u32::try_from(value.as_u64()?).ok().filter(|side| (1..=SIDE_MAX).contains(side))
}

/// Reads width and height, the shorter side, or one number for either.
fn target(value: &Value, is_square: bool) -> Option<Target> {
    let both = side(&value["width"]).zip(side(&value["height"]));
    let both = both.or_else(|| side(value).filter(|_| is_square).map(|side| (side, side)));
    let shorter = || side(value).or_else(|| side(&value["shortest_edge"])).map(Target::Shorter);
    both.map(|(width, height)| Target::Exact(width, height)).or_else(shorter)
}
