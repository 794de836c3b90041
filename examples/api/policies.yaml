name: api
limits: [{name: minute, rate: 5, per: 1m}] # free
plans:
  pro: [{name: minute, rate: 600}]
overrides: # a real API would call SetPlan when a customer subscribes
  - {key: bob, plan: pro}
