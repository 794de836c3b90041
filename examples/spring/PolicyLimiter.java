// A rate limiter for Spring Cloud Gateway. Add your package declaration, and see docs/spring.md for the setup.

import io.netty.channel.ChannelOption;
import io.netty.handler.ssl.SslContextBuilder;
import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Locale;
import java.util.Map;
import java.util.UUID;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;
import org.springframework.boot.ssl.SslBundle;
import org.springframework.cloud.gateway.filter.ratelimit.RateLimiter;
import org.springframework.http.client.reactive.ReactorClientHttpConnector;
import org.springframework.web.reactive.function.client.WebClient;
import org.springframework.web.reactive.function.client.WebClientResponseException;
import reactor.core.publisher.Mono;
import reactor.netty.http.client.HttpClient;
import reactor.netty.resources.ConnectionProvider;
import reactor.util.retry.Retry;

public class PolicyLimiter implements RateLimiter<Object> {
  private static final Duration ATTEMPT_TIMEOUT = Duration.ofSeconds(1);
  private static final Duration TOTAL_TIMEOUT = Duration.ofSeconds(2);
  private static final Pattern PLAIN_KEY = Pattern.compile("[^\\p{Cc}\\p{Cs}]+");
  private static final System.Logger LOG = System.getLogger("rlstore");

  record Take(String policy, String key, String request_id) {}
  record Decision(boolean allowed, long remaining, long retry_after_ms) {}

  private final WebClient client;

  public PolicyLimiter(String url, String token, SslBundle ca) throws SSLException {
    var tls = SslContextBuilder.forClient().trustManager(ca.getManagers().getTrustManagerFactory()).build();
    var pool = ConnectionProvider.builder("rlstore")
        .maxConnections(16) // One take at a time per connection
        .pendingAcquireMaxCount(-1) // Queue takes, because a failed take allows its request
        .pendingAcquireTimeout(TOTAL_TIMEOUT)
        .maxIdleTime(Duration.ofSeconds(90))
        .build();
    var http = HttpClient.create(pool)
        .secure(spec -> spec.sslContext(tls))
        .option(ChannelOption.CONNECT_TIMEOUT_MILLIS, (int) ATTEMPT_TIMEOUT.toMillis())
        .responseTimeout(ATTEMPT_TIMEOUT);
    client = WebClient.builder()
        .baseUrl(url)
        .clientConnector(new ReactorClientHttpConnector(http))
        .defaultHeaders(headers -> headers.setBearerAuth(token))
        .build();
  }

  @Override
  public Mono<Response> isAllowed(String route, String key) {
    var policy = route.toLowerCase(Locale.ROOT);
    var take = new Take(policy, validKey(key), UUID.randomUUID().toString()); // The ID makes retries idempotent
    return Mono.defer(() -> send(take))
        .retryWhen(Retry.backoff(4, Duration.ofMillis(100)).filter(error -> !isRejection(error)))
        .timeout(TOTAL_TIMEOUT)
        .map(PolicyLimiter::toResponse)
        .doOnError(error -> LOG.log(System.Logger.Level.WARNING, "no decision for route " + route + ": " + error))
        .onErrorReturn(error -> !isRejection(error), new Response(true, Map.of("X-RateLimit-Remaining", "-1")));
  }

  private Mono<Decision> send(Take take) {
    // cache() lets the attempt finish if its caller gives up. Canceling it would close the connection.
    return client.post().uri("/v1/take").bodyValue(take).retrieve().bodyToMono(Decision.class).cache();
  }

  private static boolean isRejection(Throwable error) {
    return error instanceof WebClientResponseException response
        && response.getStatusCode().is4xxClientError()
        && response.getStatusCode().value() != 429; // The node is busy
  }

  // Hash keys that rlstore would reject (empty, too long or with control characters), or they would bypass the limit.
  private static String validKey(String key) {
    if (PLAIN_KEY.matcher(key).matches() && key.getBytes(StandardCharsets.UTF_8).length <= 512) {
      return key;
    }
    try {
      byte[] hash = MessageDigest.getInstance("SHA-256").digest(key.getBytes(StandardCharsets.UTF_8));
      return HexFormat.of().formatHex(hash);
    } catch (NoSuchAlgorithmException e) {
      throw new IllegalStateException(e);
    }
  }

  private static Response toResponse(Decision decision) {
    var headers = new HashMap<String, String>();
    headers.put("X-RateLimit-Remaining", Long.toString(decision.remaining()));
    if (!decision.allowed()) {
      headers.put("Retry-After", Long.toString((decision.retry_after_ms() + 999) / 1000));
    }
    return new Response(decision.allowed(), headers);
  }

  // Policies define the limits, so routes have no configuration.
  @Override public Map<String, Object> getConfig() { return Map.of(); }
  @Override public Class<Object> getConfigClass() { return Object.class; }
  @Override public Object newConfig() { return new Object(); }
}
