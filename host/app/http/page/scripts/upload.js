// Adds dropped modules. The name of another module moves only if the user asks for that.

import { kindOf, offers } from './drop.js';
import { selectModule } from './run.js';
import { at, buttonFor, element, note, post, printable, request, RequestError } from './script.js';

/** @import { Card } from './cards.js' */
/** @import { GateReport } from './script.js' */
/** @typedef {{digest: string, new: boolean, renamed?: string}} Added */

const REPORT_CHARS_MAX = 100_000;

/**
 * @param {Card} card
 * @param {GateReport} report
 */
function showRefusal(card, report) {
  const refusals = report.refusals.map(({ message, hint, code }) =>
    element('li', {}, `${printable(message)}; ${printable(hint)} `, element('code', {}, code)),
  );
  const text = printable(JSON.stringify(report, null, 2).slice(0, REPORT_CHARS_MAX));
  const whole = element(
    'pre',
    { tabIndex: 0, role: 'group', ariaLabel: "The gate's report" },
    text,
  );
  card.fail(
    'The gate refuses this module:',
    element('ol', {}, ...refusals),
    element('details', {}, element('summary', {}, 'The whole report'), whole),
  );
}

/**
 * @param {File} file
 * @param {string} [name]
 * @returns {Promise<Added>}
 */
const store = async (file, name) =>
  (await post(`/v1/modules${name ? `?${new URLSearchParams({ name })}` : ''}`, file)).json();

/**
 * @param {Card} card
 * @param {Added} module
 * @param {string | undefined} name
 * @param {Node[]} more
 */
function showAdded(card, module, name, ...more) {
  const key = name ?? module.digest;
  const links = [element('a', { href: at(`/modules/${module.digest}`) }, 'What the gate found')];
  if (selectModule(key)) {
    links.unshift(element('a', { className: 'button', href: at(`/?module=${key}`) }, 'Run'));
  }
  const state = module.new || module.renamed ? 'is added' : 'was stored already';
  card.show(
    element('p', {}, `The module ${state} as ${name ?? key.slice(0, 16)}.`),
    module.renamed ? note(`That was the name of ${module.renamed.slice(0, 16)}.`) : '',
    ...more,
    element('p', { className: 'actions' }, ...links),
  );
}

/**
 * @param {File} file
 * @param {string} typed
 * @param {Card} card
 */
async function add(file, typed, card) {
  const query = new URLSearchParams({ file: file.name, ...(typed && { name: typed }) });
  const { name, holder, reason } = await (await request(`/page/module-name?${query}`)).json();
  const module = await store(file, holder ? undefined : name);
  if (reason) {
    const why = reason.replaceAll(/`([^`]*)`/gu, '“$1”');
    showAdded(card, module, undefined, note(`It cannot have the name of its file: ${why}.`));
  } else if (holder && holder !== module.digest) {
    const move = async () => showAdded(card, await store(file, name), name);
    showAdded(
      card,
      module,
      undefined,
      note(`Another module has the name ${name}.`),
      buttonFor('Move the name to this module', move, 'move'),
    );
  } else {
    showAdded(card, module, name);
  }
}

// Modules are added one after another, because two files can ask for the same name.
let previous = Promise.resolve();

offers.upload = {
  async each(file, { name }, card, chosen) {
    if (name.trim() && chosen.filter((other) => kindOf(other) === 'module').length > 1) {
      throw new Error('a name is for one module; add them one at a time, or without a name');
    }
    const added = previous.then(() => add(file, name.trim(), card));
    previous = added.catch(() => {});
    return added.catch((error) => {
      if (!(error instanceof RequestError && error.problem.report)) {
        throw error;
      }
      showRefusal(card, error.problem.report);
      return false;
    });
  },
};
