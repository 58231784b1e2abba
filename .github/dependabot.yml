# A new version waits for seven days, so that its registry has time to remove it if it is malicious.
# docs/change/dependencies.md explains the ignored versions.
version: 2
updates:
  - package-ecosystem: npm
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: build, include: scope }
    groups:
      # A package joins the first group that matches. The packages of these two groups depend on each other's versions.
      nest: { patterns: ['@nestjs/*', fastify] }
      opentelemetry: { patterns: ['@opentelemetry/*'] }
      production: { dependency-type: production, update-types: [minor, patch] }
      development: { dependency-type: development, update-types: [minor, patch] }
    ignore:
      - { dependency-name: '@types/node', update-types: ['version-update:semver-major'] }
      - { dependency-name: typescript, update-types: ['version-update:semver-major'] }

  - package-ecosystem: github-actions
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: ci, include: scope }
    groups:
      actions: { patterns: ['*'] }

  - package-ecosystem: docker
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: build, include: scope }
    ignore:
      - { dependency-name: '*node', update-types: ['version-update:semver-major'] }

  - package-ecosystem: docker-compose
    directory: /
    schedule: { interval: weekly }
    cooldown: { default-days: 7 }
    commit-message: { prefix: build, include: scope }
    groups:
      compose: { patterns: ['*'], update-types: [minor, patch] }
    ignore:
      # Compose builds this image from the checkout.
      - { dependency-name: '*kask' }
      # The wiki stays on the release that the tests use. A step such as 1.43 to 1.44 is a major upgrade of MediaWiki.
      - dependency-name: '*mediawiki'
        update-types: ['version-update:semver-major', 'version-update:semver-minor']
