// Replaces the set-up of go-redis's suite, which needs a dozen servers on fixed ports.
//
// Every client gets the address ADDRESS and the protocol PROTOCOL. With go-redis's own set-up,
// the array tests and most JSON tests would only ever use RESP3.
package redis_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"testing"

	. "github.com/bsm/ginkgo/v2"
	. "github.com/bsm/gomega"
	"github.com/redis/go-redis/v9"
)

func TestGinkgo(t *testing.T) {
	RegisterFailHandler(Fail)
	RunSpecs(t, "go-redis")
}

func applyREConnection(options *redis.Options) {
	protocol, err := strconv.Atoi(os.Getenv("PROTOCOL"))
	Expect(err).NotTo(HaveOccurred())
	options.Addr = os.Getenv("ADDRESS")
	options.Protocol = protocol
}

func redisOptions() *redis.Options {
	options := &redis.Options{MaxRetries: -1}
	applyREConnection(options)
	return options
}

func newUniversalSubject(client *redis.Client) (redis.UniversalClient, func() error) {
	return client, client.Close
}

func redisVersionAtLeast(version string) bool {
	return slices.Compare(majorMinor(os.Getenv("REDIS_VERSION")), majorMinor(version)) >= 0
}

func SkipBeforeRedisVersion(version string, _ string) {
	if !redisVersionAtLeast(version) {
		Skip("Redis version required >= " + version)
	}
}

func majorMinor(version string) []int {
	var major, minor int
	_, err := fmt.Sscanf(version+".0", "%d.%d", &major, &minor)
	Expect(err).NotTo(HaveOccurred())
	return []int{major, minor}
}
