import org.openapitools.client.ApiClient;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

/** Calls the node at the URL in its argument, with the client that openapi-generator has written. */
void main(String[] args) throws Exception {
  var client = new ApiClient().setBasePath(args[0]);
  var policies = new PoliciesApi(client);
  var takes = new TakesApi(client);

  var limit = new LimitDocument().algorithm(LimitDocument.AlgorithmEnum.FIXED_WINDOW).rate(5L).per("month")
      .keep(1L).credits(true).warnAt(new LimitDocumentWarnAt("80%,100%"));
  var policy = policies.policyPut("api", new PolicyDocument().addLimitsItem(limit),
      null, null, null, null, null, null, null, null);
  var decision = takes.take(new TakeRequest().policy("api").key("alice"), null, null, null);

  var override = new OverrideDocument().key("eve").action(OverrideDocument.ActionEnum.DENY);
  policies.overridePut("api", override, null, null, null, null, null, null, null);

  long large = 1L << 40;
  var expiry = new CreditRequestExpiresAt(Instant.now().plusSeconds(3600).toString());
  takes.creditAdd(new CreditRequest().policy("api").key("bob").id("paid").amount(large).expiresAt(expiry),
      null, null);
  var take = new TakeRequest().policy("api").key("bob").cost(5L);
  var batch = takes.takeBatch(new BatchRequest().addRequestsItem(take), null, null, null);
  assert batch.getResults().get(0).getDecision().getRemaining() == large : batch;

  var warnAt = policy.getLimits().get(0).getWarnAt();
  IO.println(warnAt + " " + decision.getAllowed() + " " + decision.getRemaining());
  System.exit(0); // OkHttp's threads would keep the program running
}
