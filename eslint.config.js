import tseslint from 'typescript-eslint';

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
    },
  },
  {
    files: ['src/**/*.ts'],
    ignores: ['src/**/*.spec.ts'],
    rules: {
      'max-lines': ['error', { max: 300, skipComments: true }],
      'max-lines-per-function': ['error', { max: 40, skipComments: true }],
      'no-restricted-syntax': [
        'error',
        {
          // Constructors get what they need by dependency injection.
          selector:
            ':matches(FunctionDeclaration, :not(MethodDefinition[kind="constructor"]) > FunctionExpression)[params.length>3]',
          message: 'More than three positional arguments: use an options object.',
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
