package shop

import (
	"refjstest"
	"testing"
)

func TestClusterHasThreeURLs(t *testing.T) {
	if urls := refjstest.New(t, refjstest.Fields{"size": 3}).URLs; len(urls) != 3 {
		t.Fatal(urls)
	}
}
