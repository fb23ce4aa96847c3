//! The programs that every verifier knows by their digests. Any other could compute anything.

use compute_primitives::digest::Digest;

/// The modules of the built-in workloads: the released ones, and those in `workloads/dist`.
const WORKLOADS: &[(&str, &str)] = &[
    ("image", "8f38d5cd67e68f3874802e79332f6c3863427cc3dbdbeea1f7ceb777935c74fa"),
    ("image", "0c492dc04a83d0a6a6f172212de298df79916a31108e9144b87c0466b81b75ee"),
    ("image", "66f108613e90b8e3d2febe5a5ad2df8ec45805d93a9413f1a6b5eef02ee5375a"),
    ("audio", "8c21c2a4669a760dcbec49810565b6e7a43317d634986a48028d0473b3da4d6d"),
    ("audio", "d2fa70d460bfd2813abbb5450696302d6eda1c6dc5bc4db7e32512203bd25f30"),
    ("audio", "81dc69d6670d8c726055105faa4d147b610f08eb8d60b01816448203f698268d"),
    ("audio", "103ec2f4d7a92ee631de8bd2a60049a815e419d47f1c5eee5c6c4746739a9565"),
    ("video", "392345fc9c28aa662e1a9f138e466b34143032a2f28e81346de0bcbe905e55c0"),
    ("video", "7b0e5fff0a1c4b0dcf24de9d3e978f8ffcaf6696ace8f2a2aa66b02768a67157"),
    ("video", "2940a7dfba155262427a49ab6ae76b78806982daccbc009fa8a2f6077503c109"),
    ("video", "6fe22799a9b3738631151d925d5e563c2d6b43ef9df8c2043592e2e668283e8f"),
    ("video", "492f8f16c5b2aef8211498121e9b1dfe316d891be9806f1c0b993641ad76c1de"),
    ("mux", "b11b77690fc6fc8faa5c9a493336027d08044b288bc406bedd0494c6c4077df6"),
    ("mux", "b327b8066dfd45dc134dcfa828d4d2a7d2cc37e34f45b92cd84be10d6a055a39"),
    ("mux", "dacc37ed8c5e476f269517fdc7fd25274ca95f307456bdd18bf754f4b20bf0ee"),
    ("mux", "14f5e50f9f8455dfca50662bf63e2377e44bd6918d22701257562dd0ca995cb9"),
    ("language", "f5900a44fa00b1bf7084f3a111010ae64b5d81e530daa1bb8e1048be52ebebf7"),
    ("language", "3f34dfe0f79a84c117bbb8a97637680d67633859f0e7b6f5c516ea18f7fa7611"),
    ("language", "42f871f32b8565f9dc52e46fcee2fbfd4026d05e0cbe3f427ed1fb42ea3fadf7"),
    ("language", "98bf6f001abc5a1d4003b905d9d8838fe8f45e8413d1f13e966116a49c0149da"),
    ("language", "4679712168f2f5aa8169b408ee5845a057de1446bcd8dbac30dc1c3fb43f16de"),
    ("language", "f7c09391369b9f87616c95db822d4b89e13855a8f311e3615d2027575b5a76de"),
    ("language", "bf8c10eb6e97379f5f455ffd759486b8321943723a3b3c68f32818e5a14b9b3f"),
    ("onnx", "3c9091779dfd5ac072f4e19dbb2078ab4eb827e934016aaa70c87df396a745da"),
    ("onnx", "663922b94f70d8fbd76cae90a1f65f1ee98adfd5ad790f76d59b45810fb2dc87"),
    ("onnx", "8ab79eed2675022bdc53bee14c2a09ee2b3114ab28485a2c6a4aab486c42058e"),
];

/// The interpreters that `node module get` fetches.
pub static INTERPRETERS: [KnownInterpreter; 6] = [
    KnownInterpreter {
        name: "python",
        module: "8a08d95f3e35e0a5a638fa038ed3e61def9cd1c47df9af517450d79252b12c26",
        root: None,
        args: &[],
    },
    KnownInterpreter {
        name: "quickjs",
        module: "bf219ed7b499fcb1972634f8eaa875bd9c158585dc90581fe9dc819e826511ac",
        root: None,
        args: &["--std"],
    },
    KnownInterpreter {
        name: "python-data@1",
        module: "c9d9e9e45602101970d72d2a61d51f95235ffe92a64a86ed51fb33f51e42a768",
        root: Some("a75fb9c7ac5e5804629b5bc5feedf0d09b86a214062c0d6cc185ae4448ebdc8c"),
        args: &["/runtime/main.py"],
    },
    KnownInterpreter {
        name: "python-data@2",
        module: "8c499ad9ef85dbc381109f905d555c9682401586018ba91696e723405903683b",
        root: Some("1cad81c605104b7afadd8726733f7511997640065ba669ec4e3af80d9ea656af"),
        args: &["/runtime/main.py"],
    },
    KnownInterpreter {
        name: "python-data@3",
        module: "6de11a42ba5e1ca0f0185253e32a67ba0c1d059f3a24cbd7502aaa3e36eb937b",
        root: Some("4eb526bf968c98851da7041caef547848ce7255c14d6c274a36f78931b8fec3c"),
        args: &["/runtime/main.py"],
    },
    KnownInterpreter {
        name: "python-data@4",
        module: "d344d4f516e807ec7aa8f3ba1ffa0fc141bb9c5973b43ac37d154ae23238ecb6",
        root: Some("cd046343848f2c5ef8e275a3dcecc968c35ea33ee059f84653d723f4d1b996a9"),
        args: &["/runtime/main.py"],
    },
];

pub struct KnownInterpreter {
    pub name: &'static str,
    pub module: &'static str,
    /// Digest of the root tree, if the interpreter is a runtime.
    pub root: Option<&'static str>,
    /// The first arguments of each job.
    pub args: &'static [&'static str],
}

impl KnownInterpreter {
    pub fn of(module: &Digest) -> Option<&'static Self> {
        let module = module.to_string();
        INTERPRETERS.iter().find(|known| known.module == module)
    }
}

/// Returns the name of the built-in workload that has this module, in any release.
pub fn workload_name(module: &Digest) -> Option<&'static str> {
    let module = module.to_string();
    WORKLOADS.iter().find(|(_, digest)| *digest == module).map(|(name, _)| *name)
}

/// Returns the name of a built-in workload or a known interpreter.
pub fn program_name(module: &Digest) -> Option<&'static str> {
    workload_name(module).or_else(|| Some(KnownInterpreter::of(module)?.name))
}
