// Costs for a customer: the estimate and the balance beside a button, and the cost of a result.

import { element, request } from './script.js';

const { unit, prices: listed = '{}' } = document.body.dataset;
/** @type {Record<string, {run: string, byte?: number}>} */
const prices = JSON.parse(listed);

/**
 * Returns cents, or two significant digits of less than one.
 * @param {string | number} amount
 */
export function money(amount) {
  const number = Number(amount);
  const isTiny = number !== 0 && Math.abs(number) < 0.01;
  const digits = isTiny ? Math.min(9, 1 - Math.floor(Math.log10(Math.abs(number)))) : 2;
  return `${number.toFixed(digits)} ${unit}`;
}

/** @param {string | null} [cost] */
export const costOf = (cost) =>
  cost && unit ? [element('span', { className: 'cost', title: cost }, money(cost))] : [];

/**
 * Returns the cost of some files in a lane. Without typical work, only the least one is known.
 * @param {string} lane
 * @param {{size: number}[]} files
 */
export function estimate(lane, files) {
  const { run, byte } = Object.hasOwn(prices, lane) ? prices[lane] : prices.default;
  const cost = files.reduce((sum, { size }) => sum + Number(run) + (byte ?? 0) * size, 0);
  return byte === undefined
    ? `${cost > 0 ? `${money(cost)} and the` : 'Costs its'} gas`
    : `Roughly ${money(cost)}`;
}

/**
 * Writes the estimate of each form, which `textOf` returns, and the current balance.
 * @param {(form: HTMLFormElement) => string} textOf
 */
export async function showEstimates(textOf) {
  if (!unit) {
    return;
  }
  const account = await request('/v1/account').then(
    (response) => response.json(),
    () => null,
  );
  for (const form of document.forms) {
    const line = form.querySelector('.estimate');
    if (!line) {
      continue;
    }
    const balance = account ? ` · balance ${money(account.balance)}` : '';
    line.textContent = textOf(form) + balance;
    line.classList.toggle('bad', Number(account?.balance) <= 0);
  }
}

/**
 * Returns the line with the cost of a failure, if it had one.
 * @param {string | null} [cost]
 */
export const chargeOf = (cost) =>
  Number(cost) > 0 ? costOf(cost).map((amount) => element('p', {}, 'Charged: ', amount)) : [];
