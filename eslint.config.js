import tseslint from 'typescript-eslint';

const NO_HTTP = 'Storage and limits know nothing of HTTP. SessionsModule turns their errors into problems.';
const USE_EXCHANGE = 'Modules know nothing of connections: ask `request.exchange` (src/http/exchange.ts).';

const MANY_ARGUMENTS = {
  // Constructors get what they need by dependency injection.
  selector:
    ':matches(FunctionDeclaration, :not(MethodDefinition[kind="constructor"]) > FunctionExpression)[params.length>3]',
  message: 'More than three positional arguments: use an options object.',
};
const FASTIFY_TYPES = {
  selector: 'TSModuleDeclaration[id.value="fastify"]',
  message: 'The state of a request belongs in its Exchange (src/http/exchange.ts).',
};
const POLLED_WATCH = {
  selector:
    'MemberExpression[property.name="poll"]:matches([object.name=/watch$/i], [object.property.name=/watch$/i])',
  message: 'A FileWatch reports each change only once: pass it to ReloadService.follow.',
};

export default tseslint.config(
  { ignores: ['dist', 'data', '.cache', 'coverage', 'clients/*/dist'] },
  {
    files: ['**/*.ts'],
    extends: [...tseslint.configs.recommendedTypeChecked],
    languageOptions: { parserOptions: { project: './tsconfig.json', tsconfigRootDir: import.meta.dirname } },
    rules: {
      '@typescript-eslint/no-explicit-any': 'error',
      '@typescript-eslint/no-unused-vars': [
        'error',
        { argsIgnorePattern: '^_', varsIgnorePattern: '^_', caughtErrors: 'none' },
      ],
      // Nest's decorated classes are empty by design.
      '@typescript-eslint/no-extraneous-class': 'off',
      '@typescript-eslint/only-throw-error': 'error',
      '@typescript-eslint/switch-exhaustiveness-check': 'error',
      // Prettier wraps code, but not comments. The pattern exempts each line without a comment.
      'max-len': ['error', { code: 110, ignorePattern: String.raw`^(?!\s*(/?\*|//)|.* // )|eslint-disable` }],
    },
  },
  {
    files: ['src/**/*.ts'],
    ignores: ['src/**/*.spec.ts'],
    rules: {
      'max-lines': ['error', { max: 300, skipComments: true }],
      'max-lines-per-function': ['error', { max: 40, skipComments: true }],
      'no-restricted-syntax': ['error', MANY_ARGUMENTS, FASTIFY_TYPES, POLLED_WATCH],
    },
  },
  {
    files: ['src/http/exchange.ts', 'src/http/routes/served-on.decorator.ts'],
    rules: { 'no-restricted-syntax': ['error', MANY_ARGUMENTS, POLLED_WATCH] },
  },
  {
    files: ['src/config/reload/reload.service.ts'],
    rules: { 'no-restricted-syntax': ['error', MANY_ARGUMENTS, FASTIFY_TYPES] },
  },
  {
    files: ['src/modules/**/*.ts'],
    // The storage has connections of its own, and certificates have a property `raw` too.
    ignores: ['**/*.spec.ts', 'src/modules/storage/**'],
    rules: {
      'no-restricted-properties': [
        'error',
        { property: 'socket', message: USE_EXCHANGE },
        { property: 'raw', allowObjects: ['certificate'], message: USE_EXCHANGE },
      ],
    },
  },
  {
    files: ['src/modules/{storage,namespaces,limits,locks}/**/*.ts'],
    ignores: ['**/*.spec.ts'],
    rules: {
      'no-restricted-imports': [
        'error',
        {
          patterns: [
            { regex: '^(node:)?http[s2]?$|fastify', message: NO_HTTP },
            { group: ['node:net'], importNames: ['Socket'], message: NO_HTTP },
            {
              group: ['@nestjs/common'],
              importNamePattern: '^Http|Exception$|^Controller$',
              message: NO_HTTP,
            },
          ],
        },
      ],
    },
  },
  {
    files: ['test/**/*.ts', '{src,ops}/**/*.spec.ts'],
    rules: {
      // supertest types a parsed body as any.
      '@typescript-eslint/no-unsafe-assignment': 'off',
      '@typescript-eslint/no-unsafe-member-access': 'off',
      '@typescript-eslint/no-unsafe-argument': 'off',
    },
  },
);
