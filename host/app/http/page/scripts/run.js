// Runs a module or a Python script on dropped files.

import { runSlice, signedRun } from './cards.js';
import { kindOf, offers } from './drop.js';
import { announce, byId, nodesOf, note, printable, reasonOf, request } from './script.js';

/** @import { Card } from './cards.js' */

// The limit of `backtrace.rs`.
const BACKTRACE_INPUT_BYTES_MAX = 16 << 20;

// For JSON, the node would return a stored proof without restoring its output.
const OUTPUT = 'application/octet-stream';

/** @param {string} text */
const argumentsOf = (text) =>
  new URLSearchParams(
    text
      .split(' ')
      .filter(Boolean)
      .map((arg) => ['arg', arg]),
  );

/**
 * Shows the output of a run, or its failure with the log.
 * @param {Card} card
 * @param {Response} response
 * @param {File[]} files
 */
async function showRun(card, response, files) {
  // The node renders the preview, so the browser need not load the whole output.
  await response.body?.cancel();
  const id = response.headers.get('slice-id') ?? '';
  const content = await request(`/page/output/${encodeURIComponent(id)}`).then(nodesOf, (error) => [
    note(`The run is not shown: ${reasonOf(error)}.`),
  ]);
  const line = signedRun(response, files);
  card.show(...content, line);
  for (const link of card.item.querySelectorAll('a[download]')) {
    link.classList.add('result');
    if (['', 'output'].includes(link.getAttribute('download') ?? '')) {
      link.setAttribute('download', `${files[0].name}.output`);
    }
  }
  return { id, line, isDone: response.headers.get('slice-outcome') === 'done' };
}

/**
 * @param {string} id
 * @param {File} file
 * @param {string} args
 */
async function backtrace(id, file, args) {
  if (file.size > BACKTRACE_INPUT_BYTES_MAX) {
    return [note('For so long an input, only the command “run --backtrace” shows a backtrace.')];
  }
  const path = `/page/backtrace/${encodeURIComponent(id)}?${argumentsOf(args)}`;
  return request(path, { method: 'POST', body: file }).then(nodesOf, (error) => [
    note(`No backtrace: ${reasonOf(error)}.`),
  ]);
}

offers.run = {
  async each(file, { guest, args }, card) {
    const query = new URLSearchParams(`${guest}&${argumentsOf(args)}`);
    const response = await runSlice(query, file, OUTPUT);
    const { id, line, isDone } = await showRun(card, response, [file]);
    const isAuthor = query.has('module') && document.querySelector('[data-offer=upload]');
    if (!isDone && isAuthor) {
      line.before(...(await backtrace(id, file, args)));
    }
    return isDone;
  },
};

/** @param {File} file */
const isScript = (file) => kindOf(file) === 'script';

offers.script = {
  fits: (kinds) => kinds.includes('script'),
  // Without data, each script runs on an empty input.
  takes: (file, chosen) => !isScript(file) || chosen.every(isScript),
  async each(file, { python, args }, card, chosen) {
    if (!python) {
      throw new Error('this node has no Python; its owner can add one');
    }
    const [script, another] = isScript(file) ? [file] : chosen.filter(isScript);
    if (another) {
      throw new Error('there are several scripts; drop only one with the data');
    }
    const input = isScript(file) ? new File([], 'input') : file;
    const query = new URLSearchParams(`${python}&${argumentsOf(args)}`);
    const form = new FormData();
    form.append('asset', script);
    for (const digest of query.getAll('asset_digest')) {
      form.append('asset_digest', digest);
    }
    query.delete('asset_digest');
    form.append('slice', input);
    const response = await runSlice(query, file, OUTPUT, form);
    return (await showRun(card, response, [input, script])).isDone;
  },
};

/**
 * Selects a module by its name or digest, and returns the offer, if the user may run anything.
 * @param {string} key
 */
export function selectModule(key) {
  const choice = document.querySelector('[name=guest]');
  if (!(choice instanceof HTMLSelectElement && choice.form)) {
    return undefined;
  }
  const value = String(new URLSearchParams({ module: key }));
  let option = [...choice.options].find((known) => known.value === value || known.text === key);
  if (!option) {
    option = new Option(printable(key.replace(/^([0-9a-f]{16})[0-9a-f]{48}$/u, '$1')), value);
    choice.querySelector("option[value='']")?.remove();
    choice.prepend(option);
  }
  option.selected = true;
  choice.form.dataset.kinds = 'any';
  return { form: choice.form, label: option.text };
}

// The pages of runs and modules link to the drop area with a module.
const wanted = new URLSearchParams(location.search).get('module');
const selected = wanted && selectModule(wanted);
if (selected) {
  byId('offers').querySelector('[data-offer=script]')?.before(selected.form);
  announce('chosen', `Choose the files on which ${selected.label} is to run.`);
}
