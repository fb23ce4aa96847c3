//! The formats of weights, with the numbers and block sizes of GGUF.

/// Weights of a quantized group, and inputs that share a step.
pub const GROUP: usize = 32;

/// Weights of a float format that are summed separately.
pub const FLOAT_GROUP: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WeightFormat {
    F32,
    F16,
    Bf16,
    Q4_0,
    Q4_1,
    Q5_0,
    Q5_1,
    Q8_0,
    Q4K,
    Q5K,
    Q6K,
    Q2K,
    Q3K,
    Iq4Nl,
    Iq4Xs,
    Mxfp4,
}

/// Evaluates `$body` with the constant `$name`, which is `$format as u8`. The body is compiled once
/// for each format.
macro_rules! with_constant_format {
    ($name:ident = $format:expr => $body:expr) => {
        with_constant_format!($name, $format, $body;
            F32 F16 Bf16 Q4_0 Q4_1 Q5_0 Q5_1 Q8_0 Q4K Q5K Q6K Q2K Q3K Iq4Nl Iq4Xs Mxfp4)
    };
    ($name:ident, $format:expr, $body:expr; $($variant:ident)*) => {
        match $format {$(
            WeightFormat::$variant => {
                const $name: u8 = WeightFormat::$variant as u8;
                $body
            }
        )*}
    };
}
pub(crate) use with_constant_format;

impl WeightFormat {
    /// Returns the format with this number in GGUF.
    pub const fn of(number: u32) -> Option<Self> {
        Some(match number {
            0 => Self::F32,
            1 => Self::F16,
            2 => Self::Q4_0,
            3 => Self::Q4_1,
            6 => Self::Q5_0,
            7 => Self::Q5_1,
            8 => Self::Q8_0,
            10 => Self::Q2K,
            11 => Self::Q3K,
            12 => Self::Q4K,
            13 => Self::Q5K,
            14 => Self::Q6K,
            20 => Self::Iq4Nl,
            23 => Self::Iq4Xs,
            30 => Self::Bf16,
            39 => Self::Mxfp4,
            _ => return None,
        })
    }

    pub const fn is_of_version_2(self) -> bool {
        matches!(self, Self::Q2K | Self::Q3K | Self::Iq4Nl | Self::Iq4Xs | Self::Mxfp4)
    }

    /// Returns the weights and the bytes of a block.
    pub const fn block(self) -> (usize, usize) {
        match self {
            Self::F32 => (1, 4),
            Self::F16 | Self::Bf16 => (1, 2),
            Self::Q4_0 | Self::Iq4Nl => (32, 18),
            Self::Q4_1 => (32, 20),
            Self::Q5_0 => (32, 22),
            Self::Q5_1 => (32, 24),
            Self::Q8_0 => (32, 34),
            Self::Q4K => (256, 144),
            Self::Q5K => (256, 176),
            Self::Q6K => (256, 210),
            Self::Q2K => (256, 84),
            Self::Q3K => (256, 110),
            Self::Iq4Xs => (256, 136),
            Self::Mxfp4 => (32, 17),
        }
    }

    /// Returns the byte of a decoded group that stands for 0; `None` for a float format.
    pub const fn zero(self) -> Option<i32> {
        match self {
            Self::F32 | Self::F16 | Self::Bf16 => None,
            Self::Q4_1 | Self::Q5_1 | Self::Q4K | Self::Q5K | Self::Q2K => Some(0),
            Self::Q3K => Some(4),
            Self::Mxfp4 => Some(12),
            Self::Q4_0 => Some(8),
            Self::Q5_0 => Some(16),
            Self::Q6K => Some(32),
            Self::Q8_0 | Self::Iq4Nl | Self::Iq4Xs => Some(128),
        }
    }

    /// Returns the bytes that are decoded at once. A panel's rows are a multiple of them.
    pub const fn step_bytes(self) -> usize {
        match self.block() {
            (1, bytes) => bytes * FLOAT_GROUP,
            (_, bytes) => bytes,
        }
    }
}
