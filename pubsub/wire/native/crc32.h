/* The CRC-32 of zlib, which Python's ``zlib.crc32`` computes, too.

   With PCLMULQDQ, 64 bytes are folded at a time (Gopal and others, "Fast CRC Computation for Generic
   Polynomials Using PCLMULQDQ Instruction"). Everywhere else, and for what is left, eight bytes go
   through eight tables. */
#ifndef PUBSUB_CRC32_H
#define PUBSUB_CRC32_H
#include <stddef.h>
#include <stdint.h>

static uint32_t crc32_tables[8][256];
static int crc32_folds;

static void crc32_prepare(void) {
    for (uint32_t i = 0; i < 256; i++) {
        uint32_t c = i;
        for (int k = 0; k < 8; k++) c = (c >> 1) ^ (0xedb88320u & (0u - (c & 1)));
        crc32_tables[0][i] = c;
    }
    for (int t = 1; t < 8; t++)
        for (int i = 0; i < 256; i++) {
            uint32_t c = crc32_tables[t - 1][i];
            crc32_tables[t][i] = (c >> 8) ^ crc32_tables[0][c & 255];
        }
#if defined(__x86_64__) && defined(__GNUC__)
    crc32_folds = __builtin_cpu_supports("pclmul") && __builtin_cpu_supports("sse4.1");
#endif
}

#if defined(__x86_64__) && defined(__GNUC__)
#include <immintrin.h>

#define CRC32_FOLD(x, k) \
    _mm_xor_si128(_mm_clmulepi64_si128(x, k, 0x00), _mm_clmulepi64_si128(x, k, 0x11))

/* n is a multiple of 16, and at least 64. */
__attribute__((target("pclmul,sse4.1")))
static uint32_t crc32_fold(uint32_t c, const unsigned char *p, size_t n) {
    const __m128i far = _mm_set_epi64x(0x01c6e41596, 0x0154442bd4);
    const __m128i near = _mm_set_epi64x(0x00ccaa009e, 0x01751997d0);
    const __m128i last = _mm_set_epi64x(0, 0x0163cd6124);
    const __m128i poly = _mm_set_epi64x(0x01f7011641, 0x01db710641);
    const __m128i low = _mm_setr_epi32(-1, 0, -1, 0);
    const __m128i *at = (const __m128i *)p;
    __m128i a = _mm_xor_si128(_mm_loadu_si128(at), _mm_cvtsi32_si128((int)c));
    __m128i b = _mm_loadu_si128(at + 1), d = _mm_loadu_si128(at + 2), e = _mm_loadu_si128(at + 3);
    for (at += 4, n -= 64; n >= 64; at += 4, n -= 64) {
        a = _mm_xor_si128(CRC32_FOLD(a, far), _mm_loadu_si128(at));
        b = _mm_xor_si128(CRC32_FOLD(b, far), _mm_loadu_si128(at + 1));
        d = _mm_xor_si128(CRC32_FOLD(d, far), _mm_loadu_si128(at + 2));
        e = _mm_xor_si128(CRC32_FOLD(e, far), _mm_loadu_si128(at + 3));
    }
    a = _mm_xor_si128(CRC32_FOLD(a, near), b);
    a = _mm_xor_si128(CRC32_FOLD(a, near), d);
    a = _mm_xor_si128(CRC32_FOLD(a, near), e);
    for (; n >= 16; at++, n -= 16) a = _mm_xor_si128(CRC32_FOLD(a, near), _mm_loadu_si128(at));
    /* 128 bits to 64, then Barrett's reduction to 32 */
    a = _mm_xor_si128(_mm_clmulepi64_si128(a, near, 0x10), _mm_srli_si128(a, 8));
    b = _mm_srli_si128(a, 4);
    a = _mm_xor_si128(_mm_clmulepi64_si128(_mm_and_si128(a, low), last, 0x00), b);
    b = _mm_clmulepi64_si128(_mm_and_si128(a, low), poly, 0x10);
    b = _mm_clmulepi64_si128(_mm_and_si128(b, low), poly, 0x00);
    return (uint32_t)_mm_extract_epi32(_mm_xor_si128(a, b), 1);
}
#endif

/* The checksum of n bytes, continued from the checksum of earlier data. */
static uint32_t crc32_of(uint32_t before, const unsigned char *p, size_t n) {
    uint32_t c = ~before;
#if defined(__x86_64__) && defined(__GNUC__)
    if (n >= 64 && crc32_folds) {
        size_t folded = n & ~(size_t)15;
        c = crc32_fold(c, p, folded);
        p += folded;
        n -= folded;
    }
#endif
    for (; n >= 8; p += 8, n -= 8) {
        c ^= (uint32_t)p[0] | (uint32_t)p[1] << 8 | (uint32_t)p[2] << 16 | (uint32_t)p[3] << 24;
        c = crc32_tables[7][c & 255] ^ crc32_tables[6][c >> 8 & 255]
            ^ crc32_tables[5][c >> 16 & 255] ^ crc32_tables[4][c >> 24]
            ^ crc32_tables[3][p[4]] ^ crc32_tables[2][p[5]]
            ^ crc32_tables[1][p[6]] ^ crc32_tables[0][p[7]];
    }
    for (; n; p++, n--) c = c >> 8 ^ crc32_tables[0][(c ^ *p) & 255];
    return ~c;
}
#endif
