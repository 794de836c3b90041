listen: 127.0.0.1:8080
endpoints: [http://127.0.0.1:8101]   # the rlstore nodes; the token is in RLSTORE_TOKEN
attempts: llm-attempts               # the policy for each customer's requests, including rejected ones

# Your own keys for these are in OPENAI_API_KEY and ANTHROPIC_API_KEY.
openai: https://api.openai.com
anthropic: https://api.anthropic.com

# Customers are listed by the API key that you gave them.
customers:
  sk-change-me: {name: acme, policy: llm-pro}

  # Members of a team also spend the team's and the organization's budgets. All keys need the same {tag}.
  sk-change-me-ann:
    name: "{globex}ann"
    policy: llm-pro
    priority: true   # may use the headroom that batch jobs must leave
    also: &research
      - {policy: llm-team, key: "{globex}research"}
      - {policy: llm-org, key: "{globex}"}
  sk-change-me-jobs: {name: "{globex}jobs", policy: llm-pro, also: *research}

# Dollars per million tokens. These are examples; look up the current prices.
# cache_read and cache_write default to the input price, and cache_write_1h to twice that.
# max_tokens applies to requests that don't set their own.
models:
  gpt-4o: {input: 2.50, cache_read: 1.25, output: 10, max_tokens: 4096}
  claude-sonnet-4-5: {input: 3, cache_read: 0.30, cache_write: 3.75, cache_write_1h: 6, output: 15}
