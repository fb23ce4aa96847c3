/** The files of a job. What the proof does not need can be left out. */
export interface Files {
  /**
   * A pack, a proof in one of its two formats, the certificate of a quorum, or the proof of a video.
   * A pack needs only the parts that it omits; other fields must match its job.
   */
  proof: Uint8Array;
  /** The input of the run. */
  slice?: Uint8Array;
  /** The program in binary format. `transcode` and `inference` need none. */
  module?: Uint8Array;
  /** The programs of a video, whose jobs need several. */
  modules?: Uint8Array[];
  /** Arguments, as `--arg` gives them to a run. */
  args?: string[];
  /** Assets, in the order of the run. */
  assets?: Uint8Array[];
  /** The environment of a WASI program, in the order of the run. */
  env?: Record<string, string>;
  /** Output, slice, module and assets in any order: each file is recognised by its digest. */
  files?: Uint8Array[];
  /**
   * The names of `proof` and of each of `files`. For `NAME.proof`, the file `NAME.output` must then be
   * the output, and `NAME.output/PATH` that file of its tree. With `is_whole_tree`, none may be missing,
   * and no module or asset may have the name of another.
   */
  names?: { proof: string; files: string[]; is_whole_tree?: boolean };
  /** Asks for `sources` in the verdict. */
  with_sources?: boolean;
  /** Asks for `view` in the verdict. */
  with_view?: boolean;
}

/** A job or a session as the verifier page shows it. Its fields and markup may change in any release. */
export interface View {
  /** Each `src` and `href` is `#` and an index of `files`. */
  html: string;
  files: ({ type: string | null; bytes: Uint8Array } | null)[];
  /** For each given file: `image`, `audio`, `video`, `text` or `file`. */
  kinds?: string[];
  /** The names of the known programs that have run. */
  programs?: string[];
  session?: { signers: string[]; cells: number; failed: number };
}

/** A part of a job that is not in its pack. */
export interface OmittedPart {
  blake3: string;
  /** `runtime`, `model`, `environment`, `module` or `asset`. */
  kind: string;
  /** Its name, as the pack states it; or empty. */
  source: string;
}

/** What a check has found. */
export interface Verdict {
  /**
   * - `agree`: the run has the claimed result.
   * - `disagree`: the run has another result, so the claim is false; or a pack or a tree has a false output.
   * - `not comparable`: these files are not those of the proof. One of `files` can be a forged output.
   * - `unverifiable`: this engine cannot decide it, or a file is missing.
   * - `invalid`: this is no proof, its signer has not signed it, or a pack breaks the format.
   */
  verdict: 'agree' | 'disagree' | 'not comparable' | 'unverifiable' | 'invalid';
  /** The reason, unless the verdict is `agree`. */
  why?: string | null;
  /** The proof, as `node proof show --json` prints it. Trust its signer only if you know the key. */
  proof?: Proof;
  /** What has run, in the words of `node verify`: one text for each program or step. */
  claims?: string[];
  /** A warning, unless each program is built in or a known interpreter. Check it even after `agree`. */
  unknown_program?: string;
  /** The scripts and the first five inputs in a pack or in `files`. Above 32 MiB, `bytes` are the first of `size`. */
  sources?: { role: 'script' | 'input'; name: string; bytes: Uint8Array; size: number }[];
  /** The signed files, also if the job has not run again. */
  view?: View;
  /** Who signed the certificate, and whose members agreed. */
  certificate?: { signer: string; short: string; owners: { owner: string; signer: string }[] } | null;
  /**
   * For a video: the claimed conversion, such as `webm 720`, and all keys that have signed its jobs.
   * `proof` is that of the last job, or of the job whose module is missing.
   */
  video?: { to: string; jobs: number; signers: string[] };
  /** For a split job. `proof` is that of the last step, or of the step that lacks a part. */
  split?: { parts: number; is_reduced: boolean; signers: string[] };
  /** For a pack: each of its files. */
  parts?: { part: string; status: 'confirmed' | 'refuted' | 'not checked'; detail: string }[];
  /** For a pack whose jobs agree: its output files. */
  outputs?: { name: string; bytes: Uint8Array }[];
  /** For a pack: the parts to add, in `files` or `env`. */
  omitted?: OmittedPart[];
  /** The entries of an output that is several files. The path of a directory ends with a slash. */
  tree?: { path: string; blake3: string | null }[] | null;
  /** The first 16 digits of the signer's key id. */
  short?: string;
  /**
   * What each of `files` is: `output`, `slice`, `module`, `arguments`, `environment`, an asset, or
   * a file of an output that is several; `null` for a file that is no part of the proof.
   */
  places?: (string | null)[];
  /** Whether the output is several files, which only a run tells apart. */
  is_tree?: boolean;
  /** The verdict on the claim, if one of `files` is no part of the proof. */
  run?: { verdict: Verdict['verdict']; why?: string | null };
  /** The arguments of the run. Usual ones, such as `webp 400`, need not be given. */
  args?: string[];
  /** Whether the run needs a file that is not there. */
  is_missing?: boolean;
  outcome?: { code: string; failure: number | null; text: string };
  gas?: number;
  output?: Uint8Array;
  log?: string;
  seconds?: number;
}

export interface Proof {
  slice_id: string;
  /** Digest of the claim. Each run with the same result has the same. */
  claim: string;
  signer: string;
  outcome: { code: string; failure?: number };
  output: { blake3: string; bytes: number };
  gas: number;
  job: {
    workload: string;
    module: string;
    args: string;
    input: { blake3: string; bytes: number };
    assets: string[];
    world: { environment: string; asset_names: string[]; input_name: string; output: string };
    limits: { gas: number; memory_bytes: number; output_bytes: number };
  };
}

/**
 * Runs the job of a proof again in this engine, and compares the result with the claim. Works in a
 * thread of its own. Nothing is sent anywhere.
 *
 * `signal` stops the run; the promise is then rejected. `onProgress` gets the share of the claimed gas.
 * `onRead` gets the proof and the `places` before the run: they tell at once whether a file is the output.
 */
export function verify(
  files: Files,
  options?: {
    signal?: AbortSignal;
    onProgress?: (share: number) => void;
    onRead?: (read: Partial<Verdict>) => void;
  },
): Promise<Verdict>;
