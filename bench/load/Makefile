# Builds the load generator; `python -m bench` runs this by itself.
BUILD ?= ../build
CC ?= cc
CFLAGS ?= -O2
WARNINGS = -std=c23 -D_GNU_SOURCE -Wall -Wextra -Wstrict-prototypes -Wmissing-prototypes
SOURCES = $(sort $(wildcard *.c))
OBJECTS = $(SOURCES:%.c=$(BUILD)/%.o)
OPENSSL = $(shell printf '\#include <openssl/ssl.h>\n' | $(CC) -E - >/dev/null 2>&1 && echo yes)

ifeq ($(OPENSSL),yes)
TLS_FLAGS = -DHAVE_OPENSSL
LIBRARIES = -lssl -lcrypto
endif

$(BUILD)/load: $(OBJECTS)
	$(CC) $(CFLAGS) -pthread -o $@ $(OBJECTS) $(LIBRARIES)

$(BUILD)/%.o: %.c load.h Makefile
	@mkdir -p $(BUILD)
	$(CC) $(CFLAGS) $(WARNINGS) $(TLS_FLAGS) -pthread -c -o $@ $<

clean:
	rm -rf $(BUILD)

.PHONY: clean
