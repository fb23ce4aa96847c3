//! Small models in the format ONNX, written field by field.

/// Name and inputs.
pub type Operator = (&'static str, [&'static str; 3]);

/// Name, dimensions and numbers.
pub type Constant = (&'static str, &'static [u8], &'static [f32]);

/// Returns a model with the input `x`, which has the dimensions 1, 1 and 4. The output of each
/// operator is called by its position, such as `0`. The last one is the output.
pub fn model(operators: &[Operator], constants: &[Constant]) -> Vec<u8> {
    let nodes = operators.iter().enumerate().map(|(index, (name, inputs))| {
        let inputs = inputs.iter().filter(|input| !input.is_empty());
        let inputs: Vec<u8> = inputs.flat_map(|input| field(1, input.as_bytes())).collect();
        let output = field(2, index.to_string().as_bytes());
        field(1, &[inputs, output, field(4, name.as_bytes())].concat())
    });
    let constants = constants.iter().map(|(name, dims, numbers)| {
        let dims: Vec<u8> = dims.iter().flat_map(|dim| [8, *dim]).collect();
        let numbers: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        field(5, &[dims, FLOAT.into(), field(8, name.as_bytes()), field(9, &numbers)].concat())
    });
    let output = (operators.len() - 1).to_string();
    let dims = [1, 1, 4].map(|dim| field(1, &[8, dim])).concat();
    let ports = [field(11, &port("x", &field(2, &dims))), field(12, &port(&output, &[]))];
    let graph: Vec<u8> = nodes.chain(constants).chain(ports).flatten().collect();
    // The versions of the format and of its operators.
    [vec![8, 8], field(8, &[16, 14]), field(7, &graph)].concat()
}

/// Returns a classifier of flowers, as the exporter of scikit-learn writes it: two columns are
/// scaled, and the output is the name of a flower, with a dictionary of probabilities.
pub fn flowers() -> Vec<u8> {
    let floats = |name: &str, numbers: &[f32]| {
        let numbers: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        field(5, &[field(1, name.as_bytes()), field(7, &numbers), vec![0xa0, 1, 6]].concat())
    };
    let names = ["rose", "tulip", "lily"].map(|name| field(9, name.as_bytes())).concat();
    let names = [field(1, b"classlabels_strings"), names, vec![0xa0, 1, 8]].concat();
    let names = field(5, &names);
    let step = [field(1, b"post_transform"), field(4, b"SOFTMAX"), vec![0xa0, 1, 3]].concat();
    let scaler = [floats("offset", &[10.0, 20.0]), floats("scale", &[0.5, 2.0])].concat();
    let linear = [
        floats("coefficients", &[1.0, 0.0, 0.0, 1.0, -1.0, -1.0]),
        floats("intercepts", &[0.0, 0.5, 1.0]),
        names.clone(),
        field(5, &step),
    ];
    let node = |name: &str, input: &str, outputs: &[&str], attributes: &[u8]| {
        let outputs: Vec<u8> = outputs.iter().flat_map(|name| field(2, name.as_bytes())).collect();
        let head = [field(1, input.as_bytes()), outputs, field(4, name.as_bytes())].concat();
        field(1, &[head, attributes.to_vec(), field(7, b"ai.onnx.ml")].concat())
    };
    let nodes = [
        node("Scaler", "x", &["scaled"], &scaler),
        node("LinearClassifier", "scaled", &["label", "scores"], &linear.concat()),
        node("ZipMap", "scores", &["probabilities"], &names),
    ];
    let dims = field(2, &[field(1, &field(2, b"rows")), field(1, &[8, 2])].concat());
    let label = field(2, &field(1, &[8, 8]));
    // A sequence of dictionaries, from names to numbers.
    let dictionary = field(5, &[vec![8, 8], field(2, &field(1, &[8, 1]))].concat());
    let dictionaries = field(2, &field(4, &field(1, &dictionary)));
    let ports = [
        field(11, &port("x", &dims)),
        field(12, &[field(1, b"label"), label].concat()),
        field(12, &[field(1, b"probabilities"), dictionaries].concat()),
    ];
    let domain = field(8, &[field(1, b"ai.onnx.ml"), vec![16, 3]].concat());
    let graph = [nodes.concat(), ports.concat()].concat();
    [vec![8, 8], field(8, &[16, 14]), domain, field(7, &graph)].concat()
}

/// Returns a model that returns the image that it gets, of any size.
pub fn mirror() -> Vec<u8> {
    let dims = [&[8, 1][..], &[8, 3], &field(2, b"height"), &field(2, b"width")];
    let dims: Vec<u8> = dims.iter().flat_map(|dim| field(1, dim)).collect();
    let names = [field(1, b"x"), field(2, b"y"), field(4, b"Identity")].concat();
    let ports = [field(11, &port("x", &field(2, &dims))), field(12, &port("y", &[]))];
    let graph = [field(1, &names), ports.concat()].concat();
    [vec![8, 8], field(8, &[16, 14]), field(7, &graph)].concat()
}

/// Returns a model with these outputs, their dimensions and elements for each input. Its metadata
/// are names and values.
pub fn constant(
    inputs: &[(&str, &[u8])],
    outputs: &[(&str, &[u8], &[f32])],
    metadata: &[(&str, &str)],
) -> Vec<u8> {
    let constant = |(name, dims, numbers): &(&str, &[u8], &[f32])| {
        let dims: Vec<u8> = dims.iter().flat_map(|dim| [8, *dim]).collect();
        let numbers: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        let own = format!("{name}.constant");
        let tensor = [dims, FLOAT.into(), field(8, own.as_bytes()), field(9, &numbers)].concat();
        let names = [field(1, own.as_bytes()), field(2, name.as_bytes()), field(4, b"Identity")];
        [field(1, &names.concat()), field(5, &tensor), field(12, &port(name, &[]))].concat()
    };
    let input = |(name, dims): &(&str, &[u8])| {
        let dims: Vec<u8> = dims.iter().flat_map(|dim| field(1, &[8, *dim])).collect();
        field(11, &port(name, &field(2, &dims)))
    };
    let graph: Vec<u8> =
        outputs.iter().map(constant).chain(inputs.iter().map(input)).flatten().collect();
    let metadata = metadata.iter().flat_map(|(name, value)| {
        field(14, &[field(1, name.as_bytes()), field(2, value.as_bytes())].concat())
    });
    [vec![8, 8], field(8, &[16, 14]), field(7, &graph), metadata.collect()].concat()
}

/// Returns a model with the embedding of each token: its number, and 1 for those of a second text.
pub fn embedder() -> Vec<u8> {
    let node = |name: &str, inputs: &[&str], output: &str, attribute: &[u8]| {
        let inputs: Vec<u8> = inputs.iter().flat_map(|input| field(1, input.as_bytes())).collect();
        let output = field(2, output.as_bytes());
        field(1, &[inputs, output, field(4, name.as_bytes()), attribute.to_vec()].concat())
    };
    let (real, dim) = (whole_attribute("to", 1), whole_attribute("axis", 2));
    let nodes = [
        node("Cast", &["input_ids"], "a", &real),
        node("Unsqueeze", &["a", "two"], "b", &[]),
        node("Cast", &["token_type_ids"], "c", &real),
        node("Unsqueeze", &["c", "two"], "d", &[]),
        node("Concat", &["b", "d"], "last_hidden_state", &dim),
    ];
    let two = [vec![8, 1, 16, 7], field(8, b"two"), field(9, &2_u64.to_le_bytes())].concat();
    let dims = ["rows", "tokens"].map(|dim| field(1, &field(2, dim.as_bytes()))).concat();
    let input = |name: &str| {
        let kind = [vec![8, 7], field(2, &dims)].concat();
        field(11, &[field(1, name.as_bytes()), field(2, &field(1, &kind))].concat())
    };
    let ports =
        [input("input_ids"), input("token_type_ids"), field(12, &port("last_hidden_state", &[]))];
    let graph = [nodes.concat(), field(5, &two), ports.concat()].concat();
    [vec![8, 8], field(8, &[16, 14]), field(7, &graph)].concat()
}

/// Returns the field for an attribute of an operator.
fn whole_attribute(name: &str, number: u8) -> Vec<u8> {
    field(5, &[field(1, name.as_bytes()), vec![24, number, 0xa0, 1, 2]].concat())
}

/// The type of a tensor's elements, in `TensorProto`.
const FLOAT: [u8; 2] = [16, 1];

/// Returns an input or output of numbers, with the field for its shape.
fn port(name: &str, shape: &[u8]) -> Vec<u8> {
    [field(1, name.as_bytes()), field(2, &field(1, &[&[8, 1], shape].concat()))].concat()
}

/// Returns a field of bytes in the format of Protocol Buffers.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    let length = [bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8];
    [&[number << 3 | 2], &length[..], bytes].concat()
}
