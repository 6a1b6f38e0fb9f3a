// What the search tests need beside go-redis-types/setup_test.go. They choose their own protocol.
package redis_test

import (
	"context"
	"os"
	"slices"

	. "github.com/bsm/ginkgo/v2"
	"github.com/redis/go-redis/v9"
)

var ctx = context.TODO()

func reNewClient(protocol int, unstableResp3 bool) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr:          os.Getenv("ADDRESS"),
		Protocol:      protocol,
		UnstableResp3: unstableResp3,
	})
}

func SkipAfterRedisVersion(version string, _ string) {
	if slices.Compare(majorMinor(os.Getenv("REDIS_VERSION")), majorMinor(version)) > 0 {
		Skip("Redis version required <= " + version)
	}
}
