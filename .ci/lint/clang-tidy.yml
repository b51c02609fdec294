# The insecureAPI check asks for the functions of Annex K, which glibc does not have. The two checks of
# enums reject what the C client does by design: a durability of 0 selects the default, and weir_type
# leaves out the types of numbered pushes.
Checks:
  - -*
  - bugprone-*
  - -bugprone-easily-swappable-parameters
  - -bugprone-invalid-enum-default-initialization
  - -bugprone-reserved-identifier
  - clang-analyzer-*
  - -clang-analyzer-optin.core.EnumCastOutOfRange
  - -clang-analyzer-security.insecureAPI.DeprecatedOrUnsafeBufferHandling
  - clang-diagnostic-*
  - misc-redundant-expression
# An included file is either exempt or linted by itself.
HeaderFilterRegex: ''
WarningsAsErrors: '*'
