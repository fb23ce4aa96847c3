// Downloads statements and bills, records payments, and invites customers.

import { refreshPage } from './live.js';
import {
  actions,
  at,
  element,
  fieldsOf,
  find,
  inputOf,
  perform,
  post,
  request,
  save,
} from './script.js';

/** @param {string} path */
const csv = async (path) => (await request(path, { headers: { accept: 'text/csv' } })).text();

/**
 * Reading a text drops its byte order mark, without which Excel does not read UTF-8.
 * @param {string[]} parts
 * @param {string} name
 */
const saveCsv = (parts, name) =>
  save(
    new Blob(parts.some((part) => /\P{ASCII}/u.test(part)) ? ['\ufeff', ...parts] : parts),
    name,
  );

// Saves all entries as one file, as `account statement` prints them. A response has only some.
actions.statement = async ({ statement: extension }, button) => {
  const account = button.parentElement?.dataset.account ?? '';
  const parts = [];
  for (let after = 0, hasMore = true; hasMore; ) {
    const path = `/v1/account/statement?${new URLSearchParams({ account, after: String(after), dated: 'true' })}`;
    const signed = await (await request(path)).text();
    if (extension === 'csv') {
      const rows = await csv(path);
      parts.push(after === 0 ? rows : rows.slice(rows.indexOf('\n') + 1));
    } else {
      parts.push(signed, '\n');
    }
    const { statement } = JSON.parse(signed);
    [after, hasMore] = [statement.closing.entries, statement.has_more];
  }
  const name = `${account.split(':').pop()}.${extension}`;
  return extension === 'csv' ? saveCsv(parts, name) : save(new Blob(parts), name);
};

actions.bill = async ({ bill: month }, button) => {
  const account = button.parentElement?.dataset.account ?? '';
  const rows = await csv(`/v1/account/bill?${new URLSearchParams({ account, month })}`);
  return saveCsv([rows], `${account.split(':').pop()}-${month}.csv`);
};

/**
 * Shows a dialog, and returns whether its first button was pressed.
 * @param {Node[]} content
 * @param {string[]} labels
 */
function ask(content, ...labels) {
  const buttons = labels.map((label) => element('button', { value: label }, label));
  buttons[0].className = 'primary';
  buttons[buttons.length - 1].autofocus = true;
  const form = element(
    'form',
    { method: 'dialog' },
    ...content,
    element('p', { className: 'actions' }, ...buttons),
  );
  const dialog = element('dialog', { className: 'panel', ariaLabel: labels[0] }, form);
  document.body.append(dialog);
  dialog.showModal();
  return new Promise((done) =>
    dialog.addEventListener('close', () => {
      dialog.remove();
      done(dialog.returnValue === labels[0]);
    }),
  );
}

/** @param {HTMLFormElement} form */
const isReversal = (form) => fieldsOf(form).kind.startsWith('reverse ');

/**
 * A reversal has the amount of its entry.
 * @param {HTMLFormElement} form
 */
function fitAmount(form) {
  inputOf(form, 'amount').disabled = isReversal(form);
}

/** @param {HTMLFormElement} form */
async function transfer(form) {
  const entry = fieldsOf(form);
  const kind = entry.kind.split(' ').pop();
  const customer = find('[name=account]', HTMLSelectElement, form).selectedOptions[0].textContent;
  const [what, path, question] = isReversal(form)
    ? ['reversal', 'reversals', `Reverse the ${kind} “${entry.reference}” of ${customer}?`]
    : [
        kind,
        'entries',
        `Record a ${kind} of ${entry.amount} ${form.dataset.unit} for ${customer}?`,
      ];
  if (!(await ask([element('p', {}, question)], 'Record', 'Cancel'))) {
    return 'Nothing is recorded.';
  }
  const { new: isNew, account } = await (
    await post(`/v1/accounts/${path}`, { ...entry, kind })
  ).json();
  form.reset();
  fitAmount(form);
  // The entry is recorded, whether or not the page can show it.
  await refreshPage().catch(() => {});
  const state = isNew ? 'is recorded' : 'was recorded before';
  return `The ${what} ${state}. The balance is ${Number(account.balance).toFixed(2)} ${account.unit}.`;
}

/** @param {HTMLFormElement} form */
async function invite(form) {
  const query = new URLSearchParams({ name: fieldsOf(form).name, url: at('/') });
  const response = await request(`/page/invitation?${query}`, { method: 'POST' });
  /** @type {{link: string}} */
  const { link } = await response.json();
  form.reset();
  await refreshPage().catch(() => {});
  const hint =
    'Send this link to the customer. It is secret, shown only once, and works in a browser and for the command “remote add”.';
  await ask(
    [element('p', {}, hint), element('code', { id: 'invitation', className: 'long' }, link)],
    'Done',
  );
}

// A refresh may replace the forms.
document.addEventListener('change', ({ target }) => {
  if (target instanceof HTMLSelectElement && target.form?.id === 'transfer') {
    fitAmount(target.form);
  }
});
document.addEventListener('submit', (event) => {
  const form = /** @type {HTMLFormElement} */ (event.target);
  const work = { transfer, invite }[form.id];
  if (work) {
    event.preventDefault();
    perform(find('button', HTMLElement, form), () => work(form));
  }
});
