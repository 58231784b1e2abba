// Jest maps `./x.js` to `x.ts` only in tests. This file does it for globalSetup and globalTeardown.
const Module = require('node:module');
const { dirname } = require('node:path');

const RELATIVE = /^\.{1,2}\/.*\.js$/;
const resolveFilename = Module._resolveFilename;

Module._resolveFilename = function resolveSource(request, parent, ...rest) {
  const isSource = parent?.filename?.startsWith(dirname(__dirname)) && RELATIVE.test(request);
  return resolveFilename.call(this, isSource ? request.replace(/\.js$/, '.ts') : request, parent, ...rest);
};
