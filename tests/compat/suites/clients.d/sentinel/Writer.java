// Jedis, which learns of a new primary only from events. See tests/compat/clients/sentinel.
import java.util.Set;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.exceptions.JedisException;

public class Writer {
  public static void main(String[] args) throws InterruptedException {
    Set<String> sentinels = Set.of(System.getenv("SENTINELS").split(","));
    JedisSentinelPool pool = new JedisSentinelPool("mymaster", sentinels, System.getenv("PASSWORD"));
    for (long number = 0; ; number++) {
      try (Jedis primary = pool.getResource()) {
        primary.rpush("jedis", Long.toString(number));
        System.out.println(number);
      } catch (JedisException error) {
        System.err.println(error);
      }
      Thread.sleep(10);
    }
  }
}
