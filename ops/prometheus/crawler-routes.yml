# Routes for a write budget that is meant to refuse crawlers, here in the namespace `anonymous`.
# Put them first in the `routes` of alertmanager.yml.
# Do not use them if a login begins with a session in that namespace, as in MediaWiki: logins would fail without a page.

# Turns the page for status 429 into a ticket, for all namespaces.
- matchers: ['alertname="KaskRequestsRefused"', 'code="429"']
  receiver: tickets
# Pages instead if another namespace gets 429, even for a few requests or only for renewals.
- matchers: ['alertname="KaskNamespaceOverBudget"', 'kask_namespace!="anonymous"']
  receiver: pager
  repeat_interval: 30m
