// Chat, questions about a text, transcription, and ONNX inference. Streamed text is unsigned until
// its stream ends.

import { runSlice, signedRun } from './cards.js';
import { estimate, money, showEstimates } from './costs.js';
import { offers } from './drop.js';
import {
  byId,
  element,
  find,
  newKey,
  nodesOf,
  perform,
  post,
  printable,
  reasonOf,
  request,
} from './script.js';

/** @import { Show } from './cards.js' */

/**
 * @typedef {{role: string, content: string}} Message
 * @typedef {{error?: {message: string}, usage?: {cost?: string}, delta?: string,
 *   choices?: {delta: {content?: string, reasoning_content?: string}}[]}} Chunk
 */

const ELEMENTS_SHOWN = 8;

/**
 * Yields the JSON of each event of a response.
 * @param {Response} response
 * @returns {AsyncGenerator<Chunk>}
 */
async function* events(response) {
  const reader = (response.body ?? new Blob().stream())
    .pipeThrough(new TextDecoderStream())
    .getReader();
  let rest = '';
  for (let part = await reader.read(); !part.done; part = await reader.read()) {
    const whole = (rest + part.value).split('\n\n');
    rest = whole.pop() ?? '';
    for (const [, data] of whole
      .map((event) => /^data: (.*)/mu.exec(event))
      .filter((found) => found !== null)) {
      if (data === '[DONE]') {
        return;
      }
      yield JSON.parse(data);
    }
  }
  throw new Error('the response broke off');
}

/**
 * Returns the nodes of a text in Markdown, which the node renders, or else the plain text.
 * @param {string} text
 */
async function rendered(text) {
  try {
    const response = await request('/page/markdown', { method: 'POST', body: text });
    return await nodesOf(response);
  } catch {
    return [element('p', { className: 'text' }, printable(text))];
  }
}

/**
 * Streams the text of a response into the place that `show` fills, and returns it with its
 * cost. `textOf` returns the text in an event. A text that `signal` stops stays unsigned.
 * @param {Response} response
 * @param {(chunk: Chunk) => string | undefined} textOf
 * @param {Show} show
 * @param {{isMarkdown?: boolean, signal?: AbortSignal}} options
 */
async function stream(response, textOf, show, { isMarkdown, signal } = {}) {
  const line = element('p', { className: 'text' });
  const output = element('div', { className: isMarkdown ? 'markdown' : '' }, line);
  const reasoning = element('p', { className: 'text note' });
  const folded = element('details', {}, element('summary', {}, 'Reasoning'), reasoning);
  /** @type {Node[]} */
  const parts = [output];
  show(output, element('p', { className: 'note' }, 'not signed yet'));
  let text = '';
  let cost;
  // The length of the whole lines that are rendered.
  let done = 0;
  try {
    for await (const chunk of events(response)) {
      if (chunk.error) {
        throw new Error(chunk.error.message);
      }
      cost = chunk.usage?.cost ?? cost;
      const thought = chunk.choices?.[0]?.delta.reasoning_content;
      if (thought) {
        if (parts.length === 1) {
          parts.unshift(folded);
          output.before(folded);
        }
        reasoning.append(printable(thought));
      }
      text += textOf(chunk) ?? '';
      const end = text.lastIndexOf('\n') + 1;
      if (isMarkdown && end > done) {
        done = end;
        output.replaceChildren(...(await rendered(text.slice(0, end))), line);
      }
      line.textContent = printable(text.slice(done));
    }
  } catch (error) {
    if (!signal?.aborted) {
      throw error;
    }
  }
  if (isMarkdown) {
    output.replaceChildren(...(await rendered(text)));
  }
  const stopped = element('p', { className: 'note' }, 'stopped, and not signed');
  show(...parts, signal?.aborted ? stopped : signedRun(response, undefined, undefined, cost));
  return { text, cost };
}

/**
 * @param {string} model
 * @param {Message[]} messages
 * @param {Show} show
 * @param {AbortSignal} [signal]
 */
async function complete(model, messages, show, signal) {
  const key = newKey();
  // A paid run outlives its connection.
  signal?.addEventListener('abort', () =>
    request(`/v1/orders/${key}/cancel`, { method: 'POST' }).catch(() => {}),
  );
  const body = { model, messages, stream: true, stream_options: { include_usage: true } };
  const response = await post('/v1/chat/completions', body, '*/*', { key, signal });
  return stream(response, (chunk) => chunk.choices?.[0]?.delta.content, show, {
    isMarkdown: true,
    signal,
  });
}

/** @param {Record<string, string | File>} fields */
const formOf = (fields) => {
  const form = new FormData();
  for (const [name, value] of Object.entries(fields)) {
    form.append(name, value);
  }
  return form;
};

offers.ask = {
  each: async (file, { model, question }, card) =>
    complete(model, [{ role: 'user', content: `${await file.text()}\n\n${question}` }], card.show),
};

offers.transcribe = {
  async each(file, { model }, card) {
    const response = await post(
      '/v1/audio/transcriptions',
      formOf({ model, stream: 'true', file }),
      '*/*',
    );
    await stream(response, (chunk) => chunk.delta, card.show);
  },
};

/**
 * Returns the rows of an output: classes with their scores, or outputs with their first elements.
 * @param {string} output
 */
function rows(output) {
  if (output.startsWith('[')) {
    const classes = output
      .trim()
      .split('\n')
      .flatMap((line) => JSON.parse(line));
    return classes.map(({ label, score }) => [label, score?.toFixed(3) ?? '?']);
  }
  /** @type {{name: string, shape: number[], data: unknown[]}[]} */
  const outputs = JSON.parse(output).outputs;
  return outputs.map(({ name, shape, data }) => {
    const more = data.length > ELEMENTS_SHOWN ? ' …' : '';
    return [`${name} ${shape.join('x')}`, data.slice(0, ELEMENTS_SHOWN).join(' ') + more];
  });
}

/** @param {File} file */
const isModel = ({ name }) => /\.onnx$/iu.test(name);

offers.onnx = {
  fits: (kinds) => kinds.includes('tensor'),
  takes: (file) => !isModel(file),
  async each(slice, { args }, card, files) {
    const asset =
      files.find(isModel) ?? find('[data-offer=onnx] [name=model]', HTMLInputElement).files?.[0];
    if (!asset) {
      throw new Error('choose a model first');
    }
    const query = new URLSearchParams({ workload: 'onnx', fail: 'true', arg: 'output=json' });
    for (const arg of args.split(',').filter((text) => text.trim())) {
      query.append('arg', arg.trim());
    }
    const response = await runSlice(
      query,
      slice,
      'application/octet-stream',
      formOf({ asset, slice }),
    );
    const row = (/** @type {string[]} */ cells) =>
      element('tr', {}, ...cells.map((text) => element('td', {}, printable(text))));
    const body = element('tbody', {}, ...rows(await response.text()).map(row));
    card.show(element('table', {}, body), signedRun(response, [slice, asset]));
  },
};

/** @param {HTMLFormElement} chat */
function startChat(chat) {
  const model = find('select', HTMLSelectElement, chat);
  const prompt = find('textarea', HTMLTextAreaElement, chat);
  /** @type {Message[]} */
  let conversation = [];
  /** @type {AbortController} */
  let running;
  /** @type {string | undefined} */
  let lastCost;

  const showCosts = () =>
    showEstimates(() =>
      lastCost ? `The last answer cost ${money(lastCost)}` : estimate(model.value, [{ size: 0 }]),
    );
  showCosts();
  model.addEventListener('change', () => {
    lastCost = undefined;
    showCosts();
  });
  byId('stop').addEventListener('click', () => running.abort());

  /**
   * @param {string} className
   * @param {Node[]} content
   */
  function addMessage(className, ...content) {
    const item = element('li', { className }, ...content);
    byId('messages').append(item);
    chat.scrollIntoView({ block: 'nearest' });
    return item;
  }

  async function send() {
    // A new chat may begin while this one gets its response.
    const messages = conversation;
    const message = { role: 'user', content: prompt.value };
    prompt.value = '';
    addMessage('user', element('p', { className: 'text' }, printable(message.content)));
    const item = addMessage('panel', element('progress', { ariaLabel: 'Waiting for the model' }));
    /** @type {Show} */
    const show = (...parts) => item.replaceChildren(...parts);
    item.ariaBusy = 'true';
    running = new AbortController();
    byId('stop').hidden = false;
    try {
      const { text, cost } = await complete(
        model.value,
        [...messages, message],
        show,
        running.signal,
      );
      messages.push(message, { role: 'assistant', content: text });
      lastCost = cost;
    } catch (error) {
      show(
        element('p', { className: 'bad' }, running.signal.aborted ? 'stopped' : reasonOf(error)),
      );
      prompt.value ||= message.content;
    }
    if (document.activeElement === byId('stop')) {
      prompt.focus();
    }
    byId('stop').hidden = true;
    showCosts();
    item.ariaBusy = null;
    chat.scrollIntoView({ block: 'nearest' });
  }

  chat.addEventListener('submit', (event) => {
    event.preventDefault();
    perform(find('[type=submit]', HTMLElement, chat), send);
  });
  chat.addEventListener('reset', (event) => {
    // The choice of the model stays.
    event.preventDefault();
    conversation = [];
    byId('messages').replaceChildren();
    prompt.focus();
  });
  prompt.addEventListener('keydown', (event) => {
    if (event.key === 'Enter' && !event.shiftKey && !event.isComposing) {
      event.preventDefault();
      chat.requestSubmit();
    }
  });
}

const chatForm = document.forms.namedItem('chat');
if (chatForm) {
  startChat(chatForm);
}
