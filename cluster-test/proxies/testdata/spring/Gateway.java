package gateway;

import io.lettuce.core.codec.ByteArrayCodec;
import io.lettuce.core.output.ArrayOutput;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.UUID;
import java.util.stream.Stream;
import javax.net.ssl.SSLException;
import org.springframework.beans.factory.annotation.Qualifier;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.ssl.SslBundles;
import org.springframework.cloud.gateway.filter.ratelimit.KeyResolver;
import org.springframework.context.annotation.Bean;
import org.springframework.data.redis.cache.RedisCacheManager;
import org.springframework.data.redis.connection.lettuce.LettuceConnection;
import org.springframework.data.redis.connection.lettuce.LettuceConnectionFactory;
import org.springframework.session.data.redis.config.annotation.SpringSessionRedisConnectionFactory;
import org.springframework.web.reactive.function.server.RouterFunction;
import org.springframework.web.reactive.function.server.RouterFunctions;
import org.springframework.web.reactive.function.server.ServerResponse;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** A user's gateway. spring_test.go inserts the snippets of docs/spring.md. */
@SpringBootApplication(proxyBeanMethods = false)
public class Gateway {
  public static void main(String[] args) {
    SpringApplication.run(Gateway.class, args);
  }

  // SNIPPETS

  @Bean
  KeyResolver keyFromQuery() {
    return exchange -> Mono.justOrEmpty(exchange.getRequest().getQueryParams().getFirst("key"));
  }

  @Bean
  RouterFunction<ServerResponse> take(LettuceConnectionFactory rlstore) {
    return RouterFunctions.route()
        .GET("/take", request -> Mono.fromCallable(() -> isAllowed(rlstore, "web", request.queryParam("key").get()))
            .subscribeOn(Schedulers.boundedElastic())
            .flatMap(allowed -> ServerResponse.status(allowed ? 200 : 429).build()))
        .build();
  }

  @Bean
  RouterFunction<ServerResponse> store(RedisCacheManager caches) {
    return RouterFunctions.route()
        .GET("/store", request -> request.session().publishOn(Schedulers.boundedElastic()).flatMap(session -> {
          session.getAttributes().put("user", "ann");
          caches.getCache("pages").put("home", "text");
          return ServerResponse.ok().build();
        }))
        .build();
  }
}
