/* The only result of CCRandomGenerateBytes that mimalloc names. */
#define kCCSuccess 0
