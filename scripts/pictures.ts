// Draws the pictures in docs/images for `npm run docs`.
import { type ProblemName, PROBLEMS } from '../src/http/problems/problem.js';

const WIDTH = 800;

/** The accent colour marks Kask. The background makes a picture readable on a page with the other colour scheme. */
const STYLE = `
  text { font: 15px system-ui, -apple-system, 'Segoe UI', Roboto, 'Helvetica Neue', Arial, sans-serif; fill: #1f2328 }
  .small { font-size: 13px; fill: #59636e }
  .bold { font-weight: 600 }
  .middle { text-anchor: middle }
  .end { text-anchor: end }
  .page { fill: #fff }
  .panel { fill: #f3f5f7 }
  .box { fill: #fff; stroke: #c5ccd3 }
  .line { fill: none; stroke: #818b98; stroke-width: 1.5 }
  .lost { stroke-dasharray: 5 4 }
  .kask { fill: #0a62c9 }
  .on-kask { fill: #fff }
  .kask-text { fill: #0a62c9 }
  .kask-line { fill: none; stroke: #0a62c9; stroke-width: 2 }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 }
    .small { fill: #9aa4af }
    .page { fill: #0d1117 }
    .panel { fill: #171c23 }
    .box { fill: #0d1117; stroke: #444c56 }
    .line { stroke: #7d8590 }
    .kask, .kask-text { fill: #6cb0ff }
    .on-kask { fill: #0d1117 }
    .kask-line { stroke: #6cb0ff }
  }`;

interface Picture {
  title: string;
  description: string;
  height: number;
  shapes: string[];
}

function svg({ title, description, height, shapes }: Picture): string {
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${WIDTH} ${height}" width="${WIDTH}" height="${height}" role="img" aria-labelledby="title description">
<title id="title">${escaped(title)}</title>
<desc id="description">${escaped(description)}</desc>
<style>${STYLE}
</style>
<rect class="page" width="${WIDTH}" height="${height}" rx="8"/>
${shapes.join('\n')}
</svg>
`;
}

const escaped = (content: string): string =>
  content.replace(/[&<]/g, (character) => `&#${character.charCodeAt(0)};`);

const text = (x: number, y: number, content: string, style = ''): string =>
  `<text x="${x}" y="${y}" class="${style}">${escaped(content)}</text>`;

const rectangle = (x: number, y: number, width: number, height: number, style: string): string =>
  `<rect x="${x}" y="${y}" width="${width}" height="${height}" rx="6" class="${style}"/>`;

/** A box of 44 px height with a centred label. */
const box = (x: number, y: number, width: number, label: string, style = 'box'): string =>
  rectangle(x, y, width, 44, style) +
  text(x + width / 2, y + 27, label, style === 'kask' ? 'middle bold on-kask' : 'middle');

const path = (d: string, style = 'line'): string => `<path d="${d}" class="${style}"/>`;

/** A vertical arrow. */
const down = (x: number, y: number, length: number, style = 'line'): string =>
  path(`M${x} ${y}v${length}m-5 -6l5 6l5 -6`, style);

function architecture(): Picture {
  const datacenter = (x: number, name: string): string[] => [
    rectangle(x, 16, 336, 328, 'panel'),
    text(x + 24, 46, name, 'bold'),
    box(x + 24, 64, 288, 'MediaWiki and other clients'),
    down(x + 168, 112, 28),
    text(x + 184, 131, 'HTTP', 'small'),
    box(x + 24, 144, 288, 'Kask', 'kask'),
    down(x + 168, 192, 28),
    text(x + 184, 211, 'CQL', 'small'),
    box(x + 24, 224, 288, 'Cassandra'),
    path(`M${x + 24} 280v8h288v-8`),
    text(x + 168, 308, 'Read, write', 'middle'),
    text(x + 168, 328, 'LOCAL_QUORUM', 'middle small'),
  ];
  return {
    title: 'Kask in two datacenters',
    description:
      'In each datacenter, MediaWiki and other clients send HTTP requests to Kask, which stores sessions in Cassandra. ' +
      'Reads and writes need a quorum of one datacenter, normally the local one, and deletes a quorum of each datacenter.',
    height: 416,
    shapes: [
      ...datacenter(16, 'Datacenter 1'),
      ...datacenter(448, 'Datacenter 2'),
      path('M330 246h140m-6 -5l6 5l-6 5M336 241l-6 5l6 5'),
      text(400, 236, 'replication', 'middle small'),
      path('M40 352v12h720v-12', 'kask-line'),
      text(400, 386, 'Delete (logout)', 'middle'),
      text(400, 406, 'EACH_QUORUM', 'middle small'),
    ],
  };
}

const STEPS: [step: string, errors: Partial<Record<ProblemName, string>>][] = [
  [
    'Parse HTTP',
    { bad_request: 'malformed', request_timeout: 'too slow', headers_too_large: 'large header' },
  ],
  [
    'Check method and path',
    {
      bad_request: 'invalid key',
      forbidden: 'other website',
      not_found: 'no key',
      method_not_allowed: 'other method',
    },
  ],
  ['Check permissions', { not_authorized: 'unknown client', forbidden: 'not permitted' }],
  [
    'Read header and value',
    {
      bad_request: 'invalid TTL',
      too_large: 'large value',
      unsupported_media_type: 'PATCH with body',
      over_budget: 'over budget',
    },
  ],
  [
    'Query Cassandra',
    {
      not_found: 'no session',
      unavailable: 'unavailable',
      timeout: 'too slow',
    },
  ],
];
const SUCCESS: [status: number, meaning: string][] = [
  [200, 'read'],
  [201, 'stored'],
  [202, 'delete pending'],
  [204, 'deleted, renewed'],
];

function request(): Picture {
  const rowHeight = 64;
  const bottom = 16 + STEPS.length * rowHeight;
  const statuses = (row: number, all: [status: number, meaning: string][]): string[] =>
    all.flatMap(([status, meaning], i) => [
      text(288 + i * 126, 35 + row * rowHeight, String(status), 'bold'),
      text(288 + i * 126, 54 + row * rowHeight, meaning, 'small'),
    ]);
  const errorsOf = (errors: Partial<Record<ProblemName, string>>): [number, string][] =>
    Object.entries(errors).map(([name, meaning]) => [PROBLEMS[name as ProblemName].status, meaning]);
  return {
    title: 'Path of a request',
    description: 'The steps of a request in their order, with the error statuses of each step.',
    height: bottom + 88,
    shapes: [
      ...STEPS.flatMap(([step, errors], row) => [
        box(16, 16 + row * rowHeight, 224, step),
        down(128, 62 + row * rowHeight, 16),
        ...statuses(row, errorsOf(errors)),
      ]),
      box(16, bottom, 224, 'Respond', 'kask'),
      ...statuses(STEPS.length, SUCCESS),
      text(288, bottom + 72, 'Internal errors: 500. Too many large values in memory: 503.', 'small'),
    ],
  };
}

function datacenterLost(): Picture {
  const stage = (i: number, title: string, logoutStatus: number, note: [string, string]): string[] => {
    const x = 16 + i * 264;
    const isLost = logoutStatus === 202;
    const row = (y: number, operation: string, status: number, style = ''): string =>
      text(x + 24, y, operation) + text(x + 216, y, String(status), `end bold ${style}`);
    return [
      rectangle(x, 16, 240, 272, 'panel'),
      text(x + 24, 46, title, 'bold'),
      box(x + 24, 64, 92, 'DC 1', 'kask'),
      box(x + 124, 64, 92, 'DC 2', isLost ? 'line lost' : 'kask'),
      row(144, 'Read', 200),
      row(172, 'Write', 201),
      row(200, 'Logout', logoutStatus, isLost ? 'kask-text' : ''),
      ...note.map((line, j) => text(x + 24, 242 + j * 20, line, 'small')),
    ];
  };
  return {
    title: 'A datacenter is lost',
    description:
      'Reads and writes go on in the other datacenter. A logout is answered 202 instead of 204, and Kask repeats the delete ' +
      'until the lost datacenter is back and has acknowledged it.',
    height: 304,
    shapes: [
      ...stage(0, 'Both work', 204, ['Both datacenters', 'acknowledge the delete.']),
      ...stage(1, 'Datacenter 2 is lost', 202, ['Kask repeats the delete', 'until DC 2 acknowledges it.']),
      ...stage(2, 'Datacenter 2 is back', 204, ['The repeated deletes', 'take effect in DC 2.']),
    ],
  };
}

const pictures = {
  architecture: architecture(),
  request: request(),
  'datacenter-lost': datacenterLost(),
};

/** The pictures as SVG, by file. */
export const pictureFiles = new Map(
  Object.entries(pictures).map(([name, picture]) => [`docs/images/${name}.svg`, svg(picture)]),
);
