// Converts images, audio and video. The new files are shown only as media, whatever they contain.
// The node continues a video when this page is closed, and the page lists the videos again.

import { addCard, download, packButton, runSlice, signed, signedRun } from './cards.js';
import { chargeOf } from './costs.js';
import { offers } from './drop.js';
import {
  announce,
  at,
  buttonFor,
  bytes,
  element,
  fieldsOf,
  find,
  inputOf,
  note,
  post,
  printable,
  request,
  wait,
} from './script.js';

/** @import { Card } from './cards.js' */

/**
 * @typedef {{state: string, status: string, to: string, output: string, proof: string,
 *   source_bytes: number, output_bytes: number, error: {message: string}, reason?: string,
 *   frames?: number, frames_done?: number, frames_per_second?: number, cost?: string,
 *   notes?: string[]}} Video
 */

const FORMER_VIDEOS_MAX = 20;
const POLL_SECONDS = 1;
const IMAGES = ['avif', 'jpg', 'png', 'webp'];

/**
 * Options begin with a format, or with a name that ends in one.
 * @param {string} to
 */
const formatOf = (to) => to.trim().split(/\s/u)[0].replace(/.*\./u, '').toLowerCase();

/**
 * Returns the player or the image, and the link that saves it.
 * @param {'img' | 'audio' | 'video'} tag
 * @param {string} src
 * @param {string} source
 * @param {string} to
 * @param {number[]} sizes
 */
function preview(tag, src, source, to, [before, after]) {
  const file = `${source.replace(/\.[^.]*$/u, '')}.${formatOf(to)}`;
  const label = printable(file);
  const more =
    tag === 'img'
      ? { alt: label }
      : { controls: true, preload: /** @type {const} */ ('metadata'), ariaLabel: label };
  const link = element('a', { href: src, download: file, className: 'result' }, `Save ${label}`);
  const sizes = element('span', { className: 'note' }, ` ${bytes(before)} → ${bytes(after)}`);
  return [element(tag, { src, ...more }), element('p', {}, link, sizes)];
}

/**
 * Returns the media, the link that saves it, and the line with its proof.
 * @param {string} workload
 * @param {'img' | 'audio'} tag
 * @param {File} file
 * @param {string} to
 */
async function convert(workload, tag, file, to) {
  const query = new URLSearchParams({ workload, arg: to });
  const response = await runSlice(query, file, `${workload}/*`);
  const output = await response.blob();
  const shown = preview(tag, URL.createObjectURL(output), file.name, to, [file.size, output.size]);
  return [...shown, signedRun(response, [file, new File([output], `${file.name}.output`)])];
}

offers.audio = {
  each: async (file, { to }, card) => card.show(...(await convert('audio', 'audio', file, to))),
};

offers.image = {
  async each(file, { format, width, quality, more }, card) {
    const to = [format, width, quality && `quality=${quality}`, more].filter(Boolean).join(' ');
    const [after, ...rest] = await convert('image', 'img', file, to);
    // The user's own file never becomes a document of this origin.
    const src = URL.createObjectURL(new Blob([file], { type: 'application/octet-stream' }));
    const before = element('img', { src, alt: printable(file.name) });
    // Not every browser shows HEIC or TIFF.
    before.addEventListener('error', () => before.parentElement?.remove());
    /** @type {(image: Node, caption: string) => Node} */
    const figure = (image, caption) =>
      element('figure', {}, element('figcaption', {}, caption), image);
    card.show(
      element('div', { className: 'pair' }, figure(before, 'Before'), figure(after, 'After')),
      ...rest,
    );
  },
};

document.querySelector('[data-offer=image]')?.addEventListener('input', () => {
  const form = find('[data-offer=image]', HTMLFormElement);
  const quality = inputOf(form, 'quality');
  quality.disabled = fieldsOf(form).format === 'png';
  find('label b', HTMLElement, form).textContent = quality.disabled ? 'lossless' : quality.value;
});

/**
 * Shows a video until its end, and returns whether it was converted. `file` may be absent.
 * @param {Card} card
 * @param {Video} first
 * @param {File} [file]
 */
async function follow(card, first, file) {
  let video = first;
  const removal = buttonFor('Delete', async () => {
    await request(video.status, { method: 'DELETE' });
    card.item.remove();
    return 'The video is deleted.';
  });
  const [bar, state] = [element('progress', { ariaLabel: 'Converted frames' }), element('p', {})];
  card.show(bar, state, removal);
  while (video.state === 'waiting' || video.state === 'running') {
    const { frames, frames_done: done = 0, frames_per_second: rate } = video;
    Object.assign(bar, frames && { max: frames, value: done });
    const speed = rate ? `, ${rate.toFixed(1)} fps` : '';
    state.textContent = frames
      ? `${done} of ${frames} frames${speed}`
      : printable(video.reason ?? video.state);
    await wait(POLL_SECONDS);
    if (!card.item.isConnected) {
      return false;
    }
    video = await (await request(video.status)).json();
  }
  if (video.state === 'failed') {
    card.fail(video.error.message, ...chargeOf(video.cost), removal);
    return false;
  }
  const tag = IMAGES.includes(formatOf(video.to)) ? 'img' : 'video';
  const [name, sizes] = [file?.name ?? 'video', [video.source_bytes, video.output_bytes]];
  const readFiles =
    file &&
    (async () => [
      await download(video.proof, 'video.proof'),
      await download(video.output, `${name}.output`),
      file,
    ]);
  const link = element('a', { href: at(video.proof), download: `${name}.proof` }, 'Proof');
  const line = signed(link, readFiles, video.cost);
  line.append(file ? packButton(video.status.replace(/.*\//u, ''), [file]) : '', removal);
  const notes = (video.notes ?? []).map(note);
  card.show(...preview(tag, at(video.output), name, video.to, sizes), ...notes, line);
  return true;
}

offers.video = {
  each: async (file, { to }, card) =>
    follow(
      card,
      await (await post(`/v1/videos?${new URLSearchParams({ to })}`, file)).json(),
      file,
    ),
};

async function showFormerVideos() {
  const { videos } = await (await request(`/v1/videos?max=${FORMER_VIDEOS_MAX}`)).json();
  for (const video of videos.reverse()) {
    const card = addCard(`Video to ${video.to}`);
    follow(card, video).catch((error) => card.fail(error.message));
  }
}

if (document.querySelector('[data-offer=video]')) {
  showFormerVideos().catch((error) =>
    announce('progress', `Earlier videos are not shown: ${printable(error.message)}.`),
  );
}
