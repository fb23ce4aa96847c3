// The drop area: finds the kind of each file, shows the offers that fit, and does their work.

import { addCard } from './cards.js';
import { chargeOf, estimate, showEstimates } from './costs.js';
import {
  actions,
  announce,
  byId,
  bytes,
  element,
  fieldsOf,
  find,
  perform,
  printable,
  reasonOf,
  RequestError,
  wait,
} from './script.js';
import { verify } from './verify.js';

/** @import { Card } from './cards.js' */

/**
 * The work of an offer. A function for one file throws, or returns false if its card has the error.
 * @typedef {object} Offer
 * @property {(file: File, fields: Record<string, string>, card: Card, chosen: File[])
 *   => Promise<unknown>} [each]
 * @property {(chosen: File[]) => Promise<string>} [all] Takes the place of `each`.
 * @property {(file: File, chosen: File[]) => boolean} [takes] Tells inputs from other files.
 * @property {(kinds: string[]) => boolean} [fits] Can reject the whole choice.
 */

const FILES_AT_ONCE = 3;

/**
 * Kinds by a file's name, and else by its media type.
 * @type {[string, RegExp][]}
 */
const KINDS = [
  ['proof', /\.proof(( ?\(\d+\))?\.zip)?$|^proof-.*\.(json|html)$/iu],
  ['archive', /\.zip$/iu],
  ['script', /\.py$/iu],
  ['module', /\.(wasm|wat)$/iu],
  ['tensor', /\.(onnx|npy|npz)$/iu],
  ['text', /\.(csv|tsv|json|jsonl|md|txt)$/iu],
  ['video', /\.(mkv|mts|m2ts|ts|avi)$/iu],
  ['audio', /\.(opus|flac|wma|ac3)$/iu],
  ['image', /\.(avif|heic)$/iu],
];

/** @type {Record<string, Offer>} */
export const offers = {};

/** @param {File} file */
export const kindOf = ({ name, type }) =>
  KINDS.find(([, names]) => names.test(name))?.[0] ??
  /^(image|audio|video|text)/u.exec(type)?.[0] ??
  'other';

/**
 * Works on files, some at once. `each` throws an error, or returns false if its card has one.
 * @param {File[]} files
 * @param {(file: File, card: Card) => Promise<unknown>} each
 */
async function workOn(files, each) {
  const waiting = [...files];
  let [done, failed] = [0, 0];
  const report = () =>
    announce(
      'progress',
      `${done} of ${files.length} done${failed > 0 ? `, ${failed} failed` : ''}.`,
    );
  const next = async () => {
    for (let file = waiting.shift(); file; file = waiting.shift()) {
      const card = addCard(file.name);
      card.show(element('progress', { ariaLabel: `Progress of ${printable(file.name)}` }));
      const isDone = await each(file, card).catch((error) => {
        card.fail(reasonOf(error), ...(error instanceof RequestError ? chargeOf(error.cost) : []));
        return false;
      });
      [done, failed] = isDone === false ? [done, failed + 1] : [done + 1, failed];
      report();
    }
  };
  report();
  const workers = Array.from({ length: FILES_AT_ONCE }, next);
  byId('progress').scrollIntoView({ block: 'center' });
  await Promise.all(workers);
  byId('save-all').hidden = savable().length < 2;
  showCosts();
}

const savable = () =>
  [...byId('results').querySelectorAll('a')].filter((link) => link.matches('.result'));

actions.saveAll = async () => {
  const links = savable();
  for (const link of links) {
    link.click();
    // Browsers drop downloads that follow each other at once.
    await wait(0.2);
  }
  return `${links.length} files are saved.`;
};

const showCosts = () =>
  showEstimates((form) =>
    estimate(
      form.querySelector('select[name=model]') ? fieldsOf(form).model : nameOf(form),
      inputsOf(form),
    ),
  );

/** @type {File[]} */
let chosen = [];

/** @param {HTMLFormElement} form */
const nameOf = (form) => form.dataset.offer ?? '';

/** @param {HTMLFormElement} form */
const inputsOf = (form) =>
  fitting(form).filter((file) => offers[nameOf(form)].takes?.(file, chosen) ?? true);

/** @param {HTMLFormElement} form */
function fitting(form) {
  const kinds = form.dataset.kinds?.split(' ') ?? [];
  const { fits = () => true } = offers[nameOf(form)];
  const isOfKind = (/** @type {File} */ file) =>
    kinds.includes('any') || kinds.includes(kindOf(file));
  return fits(chosen.map(kindOf)) ? chosen.filter(isOfKind) : [];
}

/**
 * Returns a file's name as one word of a shell, which no command takes for an option.
 * @param {File} file
 */
function shellWord({ name }) {
  const path = name.startsWith('-') ? `./${name}` : name;
  return /^[\w./+-]+$/u.test(path) ? path : `'${path.replaceAll("'", "'\\''")}'`;
}

/** @param {File[]} files */
function showCompareCommand(files) {
  const modules = files.filter((file) => kindOf(file) === 'module').map(shellWord);
  const hint = byId('compare');
  hint.hidden = modules.length < 2;
  const command = `${hint.dataset.program} compare ${modules.join(' ')} INPUTS`;
  find('code', HTMLElement, hint).textContent = printable(command);
}

/** @param {File[]} files */
function choose(files) {
  chosen = files;
  showCompareCommand(files);
  const forms = [...byId('offers').querySelectorAll('form')];
  for (const form of forms) {
    const { length } = fitting(form);
    const isPart = length < files.length && !offers[nameOf(form)].all;
    form.hidden = length === 0;
    find('.share', HTMLElement, form).textContent = isPart
      ? ` (${length} of ${files.length} files)`
      : '';
  }
  showCosts();
  const best = forms.find((form) => !form.hidden);
  for (const form of forms) {
    find('button', HTMLElement, form).classList.toggle('primary', form === best);
  }
  const size = bytes(files.reduce((sum, file) => sum + file.size, 0));
  const names = `${files.length === 1 ? printable(files[0].name) : `${files.length} files`} (${size})`;
  announce(
    'chosen',
    best ? `${names}: choose what to do.` : `${names}: nothing here fits, with your token.`,
  );
}

/** @param {SubmitEvent} event */
function accept(event) {
  event.preventDefault();
  const form = /** @type {HTMLFormElement} */ (event.target);
  const { each, all } = offers[nameOf(form)];
  const files = chosen;
  const fields = fieldsOf(form);
  const taken = inputsOf(form);
  perform(find('button', HTMLElement, form), async () => {
    if (taken.length === 0) {
      throw new Error('there is no input; drop it together with one model or script');
    }
    // A long conversion must not block the button.
    return all
      ? all(files)
      : void workOn(taken, async (file, card) => each?.(file, fields, card, files));
  });
}

offers.proof = {
  all: async (files) => {
    const { agrees, caveat } = await verify(async () => files);
    return agrees
      ? `${caveat ? `${caveat}. ` : ''}The proof is verified: this browser ran the job again.`
      : 'The proof is not verified; the other tab has the reason.';
  },
};

const drop = document.getElementById('drop');
if (drop) {
  const input = find('#files', HTMLInputElement);
  byId('choose').addEventListener('click', () => input.click());
  input.addEventListener('change', () => {
    if (input.files?.length) {
      choose([...input.files]);
    }
    // Without this, a second choice of the same files would be no change.
    input.value = '';
  });
  // The whole page takes files, except for a field that has its own.
  for (const type of /** @type {const} */ (['dragover', 'dragleave', 'drop'])) {
    document.addEventListener(type, (event) => {
      const { types, files } = event.dataTransfer ?? new DataTransfer();
      const isForField = event.target instanceof HTMLInputElement && event.target.type === 'file';
      const isForPage = types.includes('Files') && !isForField;
      drop.classList.toggle('over', isForPage && type === 'dragover');
      if (isForPage) {
        event.preventDefault();
      }
      if (isForPage && type === 'drop' && files.length > 0) {
        choose([...files]);
      }
    });
  }
  byId('offers').addEventListener('submit', accept);
  byId('offers').addEventListener('change', showCosts);
}
